//! Reads of the context's jobs: those that events name, and all of them at the start, after a lost
//! session, and whenever events may have been missed (rule B1).
//!
//! All jobs are read in pages, since a response is limited in size and their number is not. A page
//! with more jobs than the driver keeps is read again before the next one.

use super::reader::{CompletedRead, Reader};
use crate::identity::JobId;
use crate::input::Ticket;
use crate::store::transaction::Page;
use crate::time::Time;
use std::collections::BTreeSet;

/// The maximum number of jobs that are read by name at once; with more, all jobs are read.
const NAMED_MAX: usize = 256;
/// How many jobs a page has: few enough for one operation of a slow store.
const PAGE_RECORDS: usize = 128;
/// The minimum size of a page, after failed reads.
const PAGE_MIN: usize = 16;

/// The jobs that a read requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// The next page of all jobs.
    Page(Page),
    /// These jobs, by name.
    Named(BTreeSet<JobId>),
}

impl Scope {
    /// Whether it begins a read of all jobs, and has not failed before.
    pub(super) fn is_first_page(&self) -> bool {
        matches!(self, Self::Page(page) if *page == Round::first().page)
    }
}

/// What remains to be read after a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rest {
    /// Nothing.
    Nothing,
    /// The pages from this one on.
    Behind(Page),
    /// Part of the same page: there was no room for all of its jobs.
    OfPage,
}

/// A read of all jobs that is in progress.
#[derive(Clone, Debug)]
struct Round {
    page: Page,
    /// Whether its first page was requested.
    is_begun: bool,
    /// The read that began it.
    began: Option<CompletedRead>,
    /// Whether its next read waits for [`Listing::resume`].
    pauses: bool,
}

impl Round {
    const fn first() -> Self {
        let page = Page {
            after: String::new(),
            records: PAGE_RECORDS,
            backwards: false,
        };
        Self {
            page,
            is_begun: false,
            began: None,
            pauses: false,
        }
    }
}

/// The reads of jobs. As with [`Reader`], at most one is outstanding.
#[derive(Clone, Debug, Default)]
pub(super) struct Listing {
    reader: Reader,
    /// The jobs of the next read by name.
    named: BTreeSet<JobId>,
    round: Option<Round>,
    /// Whether another round follows, because anything may have changed since this one began.
    again: bool,
    /// The scope of the outstanding read, or of the last one.
    requested: Option<Scope>,
    answered: Option<CompletedRead>,
}

impl Listing {
    /// Anything may have changed: read all jobs. Returns the number of the read that will see the
    /// change.
    pub(super) fn mark(&mut self) -> u64 {
        match &self.round {
            Some(round) if !round.pauses => self.again |= round.is_begun,
            Some(_) | None => self.round = Some(Round::first()),
        }
        self.reader.mark()
    }

    /// This job changed. Returns the number of the read that will see the change.
    pub(super) fn name(&mut self, job: &JobId) -> u64 {
        if self.named.len() >= NAMED_MAX && !self.named.contains(job) {
            return self.mark();
        }
        self.named.insert(job.clone());
        self.reader.mark()
    }

    /// There is room again for the page's remaining jobs.
    pub(super) fn resume(&mut self) {
        if let Some(round) = &mut self.round {
            round.pauses = false;
        }
    }

    /// Whether a read is to be sent now.
    pub(super) fn is_wanted(&self) -> bool {
        !self.reader.is_outstanding() && (self.page().is_some() || !self.named.is_empty())
    }

    fn page(&self) -> Option<&Page> {
        let round = self.round.as_ref().filter(|round| !round.pauses);
        round.map(|round| &round.page)
    }

    /// The scope of the next read: pages and names alternate.
    pub(super) fn wanted(&self) -> Scope {
        let was_page = matches!(self.requested, Some(Scope::Page(_)));
        match self.page() {
            Some(page) if !was_page || self.named.is_empty() => Scope::Page(page.clone()),
            Some(_) | None => Scope::Named(self.named.clone()),
        }
    }

    /// A read of this scope was sent.
    pub(super) fn begin(&mut self, requested: Scope, ticket: Ticket, now: Time) {
        match (&requested, &mut self.round) {
            (Scope::Named(_), _) => self.named.clear(),
            (Scope::Page(_), Some(round)) => round.is_begun = true,
            (Scope::Page(_), None) => {}
        }
        self.requested = Some(requested);
        self.reader.begin(ticket, now);
    }

    /// Handles a response; `None` if it belongs to another read. The scope of a failed read is
    /// requested again.
    pub(super) fn answer(&mut self, ticket: Ticket, success: bool) -> Option<(u64, Scope)> {
        let read = self.reader.answer(ticket, success)?;
        let requested = self.requested.clone()?;
        if !success {
            self.want_again(&requested);
        }
        Some((read, requested))
    }

    fn want_again(&mut self, requested: &Scope) {
        match requested {
            Scope::Named(jobs) => jobs.iter().for_each(|job| {
                self.name(job);
            }),
            Scope::Page(_) => {
                if let Some(round) = &mut self.round {
                    // A slow store may never answer a page of this size in time.
                    round.page.records = (round.page.records / 2).max(PAGE_MIN);
                }
            }
        }
    }

    /// The requested page was read, and `rest` remains.
    pub(super) fn turn(&mut self, rest: Rest) {
        let Some(round) = &mut self.round else {
            return;
        };
        if round.page.after.is_empty() {
            round.began = self.reader.answered();
        }
        match rest {
            Rest::Behind(page) => round.page = page,
            Rest::OfPage => round.pauses = true,
            Rest::Nothing => {
                self.answered = round.began;
                self.round = std::mem::take(&mut self.again).then(Round::first);
            }
        }
    }

    /// The first read of the last complete round over all jobs.
    pub(super) const fn answered(&self) -> Option<CompletedRead> {
        self.answered
    }
}

#[cfg(debug_assertions)]
impl Listing {
    /// Whether a read by name is under way, or will follow.
    pub(super) fn reads_by_name(&self) -> bool {
        let is_by_name = matches!(self.requested, Some(Scope::Named(_)));
        !self.named.is_empty() || (is_by_name && self.reader.is_outstanding())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(jobs: &[&str]) -> Scope {
        Scope::Named(jobs.iter().map(|job| JobId::new(*job)).collect())
    }

    fn page(after: &str) -> Page {
        let after = after.to_owned();
        Page {
            after,
            ..Round::first().page
        }
    }

    /// Sends the next read, and handles its response.
    fn read(listing: &mut Listing, ticket: u64, success: bool) -> (u64, Scope) {
        assert!(listing.is_wanted());
        listing.begin(listing.wanted(), Ticket(ticket), Time::ZERO);
        listing.answer(Ticket(ticket), success).unwrap()
    }

    #[test]
    fn named_read_is_no_round() {
        let mut listing = Listing::default();
        let sees = listing.name(&JobId::new("a"));
        assert_eq!(listing.name(&JobId::new("b")), sees);
        listing.begin(listing.wanted(), Ticket(1), Time::ZERO);
        listing.name(&JobId::new("c"));
        assert!(!listing.is_wanted(), "one is outstanding");
        let answer = listing.answer(Ticket(1), true);
        assert_eq!(answer, Some((sees, named(&["a", "b"]))));
        assert!(listing.is_wanted() && listing.answered().is_none());
        listing.mark();
        assert_eq!(read(&mut listing, 2, true), (2, Scope::Page(page(""))));
        listing.turn(Rest::Nothing);
        assert_eq!(listing.answered().unwrap().number, 2);
        assert_eq!(read(&mut listing, 3, true), (3, named(&["c"])));
        assert!(!listing.is_wanted());
    }

    #[test]
    fn failed_scope_is_wanted_again() {
        let mut listing = Listing::default();
        listing.name(&JobId::new("a"));
        listing.begin(listing.wanted(), Ticket(1), Time::ZERO);
        listing.name(&JobId::new("b"));
        listing.answer(Ticket(1), false);
        assert_eq!(read(&mut listing, 2, true).1, named(&["a", "b"]));
        listing.mark();
        for (ticket, records) in (3..).zip([128, 64, 32, 16, 16]) {
            let smaller = Page {
                records,
                ..page("")
            };
            assert_eq!(read(&mut listing, ticket, false).1, Scope::Page(smaller));
        }
    }

    #[test]
    fn pages_and_names_alternate() {
        let mut listing = Listing::default();
        let sees = listing.mark();
        read(&mut listing, 1, true);
        listing.turn(Rest::Behind(page("m")));
        let later = listing.mark();
        listing.name(&JobId::new("a"));
        assert_eq!(read(&mut listing, 2, true).1, named(&["a"]));
        listing.name(&JobId::new("b"));
        assert_eq!(read(&mut listing, 3, true).1, Scope::Page(page("m")));
        listing.turn(Rest::Nothing);
        let whole = listing.answered().unwrap().number;
        assert!((sees..later).contains(&whole), "it began before the change");
        read(&mut listing, 4, true);
        assert_eq!(read(&mut listing, 5, true).1, Scope::Page(page("")));
        listing.turn(Rest::Nothing);
        assert!(listing.answered().unwrap().number >= later && !listing.is_wanted());
    }

    #[test]
    fn overflowing_page_is_read_again() {
        let mut listing = Listing::default();
        listing.mark();
        read(&mut listing, 1, true);
        listing.turn(Rest::Behind(page("m")));
        read(&mut listing, 2, true);
        listing.turn(Rest::OfPage);
        assert!(!listing.is_wanted() && listing.answered().is_none());
        listing.resume();
        assert_eq!(read(&mut listing, 3, true).1, Scope::Page(page("m")));
        listing.turn(Rest::OfPage);
        listing.mark();
        assert_eq!(read(&mut listing, 4, true).1, Scope::Page(page("")));
    }

    #[test]
    fn too_many_names_read_all() {
        let mut listing = Listing::default();
        for number in 0..=NAMED_MAX {
            listing.name(&JobId::new(number.to_string()));
        }
        assert_eq!(listing.wanted(), Scope::Page(page("")));
    }
}
