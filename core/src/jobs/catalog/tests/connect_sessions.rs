//! A session of Spark Connect belongs to the first driver that it was bound to.

use super::*;
use crate::identity::Incarnation;

fn edit(session: &str, driver: Option<u64>) -> Edit {
    Edit::bind_connect_session(session.to_owned(), driver.map(Incarnation))
}

fn binds(store: &mut StoreModel, session: &str, driver: Option<u64>) -> bool {
    match run(store, edit(session, driver), None) {
        Ok(_) => true,
        Err(ChangeError::NotFound) => false,
        Err(error) => panic!("{error:?}"),
    }
}

#[test]
fn session_ends_with_its_driver() {
    let store = &mut StoreModel::default();
    for (driver, is_bound) in [
        (None, true),
        (Some(1), true),
        (Some(1), true),
        (Some(2), false),
        (None, false),
    ] {
        assert_eq!(binds(store, "aa01", driver), is_bound, "{driver:?}");
    }
    assert!(binds(store, "aa02", Some(2)));
}

/// The commit in doubt arrives before or after that of a gateway which has found the next driver.
#[test]
fn one_of_two_drivers_gets_a_session() {
    for is_first in [true, false] {
        let store = &mut StoreModel::default();
        let doubt = |store: &mut StoreModel, transaction: &Transaction| {
            if is_first {
                store.commit(transaction, Stamp(1));
            }
            assert_eq!(binds(store, "aa01", Some(2)), !is_first);
            store.commit(transaction, Stamp(1));
        };
        let outcome = run(store, edit("aa01", Some(1)), Some(&doubt));
        assert_eq!(outcome.is_ok(), is_first);
    }
}

#[test]
fn only_the_oldest_sessions_are_forgotten() {
    let store = &mut StoreModel::default();
    for number in 0..=128 {
        assert!(binds(store, &format!("aa{number}"), Some(1)));
    }
    assert!(!binds(store, "aa1", None));
    assert!(binds(store, "aa0", None));
}
