//! The settings that a reversal takes from the link that it reverses.

use super::name_selector::NameSelector;
use super::settings::LinkSettings;

/// Both the number of patterns and the size of each are limited.
const NAMES_PER_PATTERN: usize = 10;

/// A topic of the other cluster that was a mirror of one here.
#[derive(Clone, Copy, Debug)]
pub struct FormerMirror<'a> {
    pub name: &'a str,
    /// The name of its source, in this cluster.
    pub local_name: &'a str,
    /// The settings of its link; `None` if that is deleted or cannot be read.
    pub link: Option<&'a LinkSettings>,
}

/// Returns the selection and options of the mirrors' link, with the address, credentials and
/// replication factor of `own`. `None` unless exactly one link is known.
pub fn inherit(own: &LinkSettings, mirrors: &[FormerMirror<'_>]) -> Option<LinkSettings> {
    let mut known = mirrors.iter().filter_map(|it| Some((it, it.link?)));
    let (first, theirs) = known.next()?;
    // One of these is empty: a reversal sheds a prefix, and the next one restores it.
    let added = first.name.strip_suffix(first.local_name).unwrap_or_default();
    let prefix = first.local_name.strip_suffix(first.name).unwrap_or_default();
    let translate = |pattern: &String| match (added, prefix) {
        ("", "") => pattern.clone(),
        ("", _) => pattern.strip_prefix(&literal(prefix)).unwrap_or(pattern).to_owned(),
        _ => format!("{}(?:{})", literal(added), pattern.trim_start_matches('^')),
    };
    known.all(|(_, other)| other == theirs).then(|| LinkSettings {
        bootstrap: own.bootstrap.clone(),
        config_file: own.config_file.clone(),
        replication_factor: own.replication_factor,
        topics: theirs.topics.iter().map(translate).collect(),
        excluded_topics: theirs.excluded_topics.iter().map(translate).collect(),
        prefix: prefix.to_owned(),
        ..theirs.clone()
    })
}

/// Adds the mirrors that the patterns miss, and keeps the history if any of them may have done so.
///
/// # Errors
/// A sentence about an invalid pattern.
pub fn extend(settings: &mut LinkSettings, mirrors: &[FormerMirror<'_>]) -> Result<(), String> {
    let mut missed = mirrors.to_vec();
    NameSelector::new(&[".*".to_owned()], &settings.topics)?.retain(&mut missed, |it| it.name)?;
    let names = Vec::from_iter(missed.iter().map(|it| literal(it.name)));
    settings.topics.extend(names.chunks(NAMES_PER_PATTERN).map(|names| names.join("|")));
    settings.keeps_history |= mirrors.iter().any(|it| it.link.is_none_or(|it| it.keeps_history));
    Ok(())
}

fn literal(topic: &str) -> String {
    topic.replace('.', r"\.")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(settings: &LinkSettings, mut names: Vec<&'static str>) -> Vec<&'static str> {
        settings.topic_selector().unwrap().retain(&mut names, |name| name).unwrap();
        names
    }

    #[test]
    fn a_prefix_moves_into_the_patterns_and_back() {
        let own = LinkSettings::default();
        let first = LinkSettings { topics: vec!["a|b".into()], prefix: "e.".into(), ..own.clone() };
        let mirror = FormerMirror { name: "e.a", local_name: "a", link: Some(&first) };
        let back = inherit(&own, &[mirror]).unwrap();
        assert_eq!(selected(&back, vec!["b", "e.b", "e.c", "exb"]), ["e.b"]);
        let mirror = FormerMirror { name: "a", local_name: "e.a", link: Some(&back) };
        let again = inherit(&own, &[mirror]).unwrap();
        assert_eq!(selected(&again, vec!["b", "e.b", "c"]), ["b"]);
        assert_eq!([back.prefix, again.prefix], ["", "e."]);
    }
}
