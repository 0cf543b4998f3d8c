//! Stores that a user has signed out of the console.

use milena_protocol::error_code::ErrorCode;

use super::machine::{Controller, ControllerDecision};
use crate::sign_out::SignOut;

/// Signing out needs no permission, so one user must not be able to fill the metadata.
const MAX_SIGN_OUTS_OF_USER: usize = 1000;

impl Controller {
    /// Makes all nodes reject a token. It can be repeated.
    pub fn sign_out(&self, sign_out: &SignOut) -> ControllerDecision<Result<(), ErrorCode>> {
        let of_user = || SignOut::all(&self.image).filter(|it| it.user == sign_out.user).count();
        let (records, response) = if sign_out.token_id.is_empty() {
            (Vec::new(), Err(ErrorCode::INVALID_REQUEST))
        } else if SignOut::exists(&self.image, &sign_out.token_id) {
            (Vec::new(), Ok(()))
        } else if of_user() >= MAX_SIGN_OUTS_OF_USER {
            (Vec::new(), Err(ErrorCode::POLICY_VIOLATION))
        } else {
            (vec![sign_out.record()], Ok(()))
        };
        ControllerDecision { records, response }
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Timestamp;

    use super::*;

    const HOUR: i64 = 3_600_000;

    fn of(user: &str, token: usize) -> SignOut {
        SignOut { token_id: token.to_string(), user: user.to_owned(), expires_at_ms: HOUR }
    }

    #[test]
    fn a_sign_out_is_kept_until_a_day_after_its_token_has_expired() {
        let mut controller = Controller::bootstrapped();
        controller.replay_next(&controller.sign_out(&of("alice", 1)).records);
        assert!(!SignOut::exists(controller.image(), "2"));
        for (now, is_kept) in [(25 * HOUR, true), (25 * HOUR + 1, false)] {
            controller.replay_next(&controller.remove_expired_tokens(Timestamp(now)).records);
            assert_eq!(SignOut::exists(controller.image(), "1"), is_kept);
        }
    }

    #[test]
    fn a_sign_out_needs_memory_for_metadata() {
        let controller = Controller::bootstrapped();
        let records = controller.sign_out(&of("alice", 1)).records;
        assert!(controller.tightest_growth(&records, 0).is_some());
    }

    #[test]
    fn the_sign_outs_of_one_user_do_not_block_those_of_others() {
        let mut controller = Controller::bootstrapped();
        let records = (1..=MAX_SIGN_OUTS_OF_USER).map(|token| of("alice", token).record());
        controller.replay_next(&records.collect::<Vec<_>>());
        let sign_out = |user, token| controller.sign_out(&of(user, token)).response;
        assert_eq!(sign_out("alice", 0), Err(ErrorCode::POLICY_VIOLATION));
        assert_eq!((sign_out("alice", 1), sign_out("bob", 0)), (Ok(()), Ok(())));
    }
}
