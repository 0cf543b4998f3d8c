//! What users change in the clusters.

use super::model::{CLICKS, GROUPS, Item, PAYMENTS, PRESENT, QUOTA_USERS, changing_acls};
use super::pair::{Pair, Phase};
use super::region::Outcome;

/// Quotas and settings above this value restrict nothing in a run.
const GENEROUS: i64 = 100_000_000;

impl Pair {
    pub(super) async fn change(&mut self, item: Item, value: Option<i64>) -> Outcome {
        self.home.change(&item, value).await?;
        self.model.set(item, value);
        Ok(())
    }

    pub(super) fn any_topic(&mut self) -> &'static str {
        [PAYMENTS, CLICKS][self.rng.index(2)]
    }

    pub(super) async fn create_topic(&mut self, topic: &str) -> Outcome {
        self.change(Item::Topic(topic.to_owned()), Some(PRESENT)).await?;
        for (key, defaults) in self.model.settings() {
            self.model.set(Item::Setting(topic.to_owned(), key), Some(defaults[self.home.index]));
        }
        self.write(topic).await
    }

    pub(super) async fn write(&mut self, topic: &str) -> Outcome {
        let number = self.next_number();
        let offset = self.home.write(topic, number).await?;
        self.model.set(Item::Record(topic.to_owned(), offset), Some(number));
        Ok(())
    }

    /// A group reads a new record.
    pub(super) async fn consume(&mut self, group: &'static str, topic: &str) -> Outcome {
        self.write(topic).await?;
        let end = self.model.offsets(topic).last().map(|last| last + 1);
        self.change(Item::Offset(group, topic.to_owned()), end).await
    }

    pub(super) async fn rewind(&mut self, group: &'static str, topic: &str) -> Outcome {
        let second = self.model.offsets(topic).first().map(|first| first + 1);
        self.change(Item::Offset(group, topic.to_owned()), second).await
    }

    pub(super) async fn delete_group(&mut self, group: &'static str) -> Outcome {
        self.change(Item::Offset(group, PAYMENTS.to_owned()), None).await?;
        self.change(Item::Offset(group, CLICKS.to_owned()), None).await
    }

    /// Grants or revokes about half of the ACLs, and sets or removes a quota.
    pub(super) async fn change_access(&mut self) -> Outcome {
        for item in changing_acls().map(Item::Acl) {
            if self.rng.one_in(2) {
                let value = (!self.model.items.contains_key(&item)).then_some(PRESENT);
                self.change(item, value).await?;
            }
        }
        let (user, quota) = (QUOTA_USERS[self.rng.index(2)], self.generous_value());
        let value = (!self.rng.one_in(3)).then_some(quota);
        self.change(Item::Quota(user), value).await
    }

    pub(super) fn generous_value(&mut self) -> i64 {
        GENEROUS + self.next_number()
    }

    /// Sets or removes an override.
    pub(super) async fn configure(&mut self, topic: &str) -> Outcome {
        let settings = self.model.settings();
        let (key, defaults) = settings[self.rng.index(settings.len())];
        let item = Item::Setting(topic.to_owned(), key);
        let value = self.rng.one_in(2).then(|| self.generous_value());
        self.home.change(&item, value).await?;
        self.model.set(item, value.or(Some(defaults[self.home.index])));
        Ok(())
    }

    pub(super) async fn register(&mut self) -> Outcome {
        let number = self.next_number();
        let id = self.home.register(number).await?;
        self.site.note(format_args!("schema {number} has id {id} in {}", self.home.name));
        self.model.set(Item::Schema(id), Some(number));
        match self.model.schemas.insert(id, number) {
            None => Ok(()),
            Some(other) => Err(format!("schemas: {other} and {number} both have id {id}").into()),
        }
    }

    pub(super) async fn change_everything(&mut self) -> Outcome {
        let topic = self.any_topic();
        self.consume(GROUPS[0], topic).await?;
        self.rewind(GROUPS[1], topic).await?;
        self.configure(topic).await?;
        self.change_access().await?;
        self.register().await
    }

    /// Changes some of the standby's copies. None of that may reach the home cluster, and only the
    /// reset of an offset lasts.
    pub(super) async fn meddle(&mut self) -> Outcome {
        let (expected, found) = (self.model.standby_items(), self.standby.read(&self.model).await?);
        for (item, value) in found.clone() {
            if expected.get(&item) != Some(&value) || !self.rng.one_in(3) {
                continue;
            }
            let value = match &item {
                // After a promotion, the late commits of consumers are meant to be copied.
                Item::Offset(_, topic) if self.phase != Phase::Switched => {
                    // The group stays within the log, whose end would otherwise limit its copies.
                    let has_next = found.contains_key(&Item::Record(topic.clone(), value));
                    let target = if has_next { value + 1 } else { (value - 1).max(1) };
                    let target = (!self.rng.one_in(3)).then_some(target);
                    match target {
                        Some(target) => self.model.own_offsets.insert(item.clone(), target),
                        None => self.model.own_offsets.remove(&item),
                    };
                    target
                }
                Item::Acl(acl) if changing_acls().contains(acl) => None,
                Item::Quota(_) | Item::Setting(..) => Some(self.generous_value()),
                _ => continue,
            };
            self.standby.change(&item, value).await?;
            self.model.stale.insert((item, value));
        }
        Ok(())
    }
}
