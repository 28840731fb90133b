//! Reads all pages of a query in one statement. A list has a page for each hour of the history, and
//! with a round trip for each, a busy or distant database would not answer within the timeout.

use super::record;
use doyen_core::store::key::Key;
use doyen_core::store::transaction::{Page, PageRoom, Query, Snapshot};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error, Row};

/// One more record than each page has room for shows that there are more. What lies far behind the
/// bytes that are left is not fetched.
const PAGES: &str = "SELECT * FROM (
    SELECT found.*, page.place, sum(octet_length(value)) OVER
        (ORDER BY page.place, found.rank ROWS BETWEEN UNBOUNDED PRECEDING AND 2 PRECEDING) AS before
    FROM unnest($1, $2, $4) WITH ORDINALITY page (folder, start, backwards, place),
    LATERAL (
        SELECT *, row_number() OVER (ORDER BY name) AS rank FROM (SELECT * FROM doyen_records
            WHERE NOT page.backwards AND folder = page.folder AND name > page.start
            ORDER BY name LIMIT $3) ascending
        UNION ALL
        SELECT *, row_number() OVER (ORDER BY name DESC) FROM (SELECT * FROM doyen_records
            WHERE page.backwards AND folder = page.folder AND name < page.start
            ORDER BY name DESC LIMIT $3) descending
    ) found
) sums WHERE before IS NULL OR before <= $5 ORDER BY place, rank";

/// The records of the query's pages, and the folders that have more.
pub(super) async fn read(client: &Client, query: &Query) -> Result<Snapshot, Error> {
    let all: Vec<_> = query.pages.iter().collect();
    let mut pages = all.as_slice();
    let mut snapshot = Snapshot::default();
    let mut room = PageRoom::default();
    while !pages.is_empty() {
        let rows = fetch(client, pages, room.left()).await?;
        let mut found = vec![Vec::new(); pages.len()];
        let mut bytes = 0;
        for row in &rows {
            let place = usize::try_from(row.try_get::<_, i64>("place")?).unwrap_or(1);
            let (key, stored) = record(row)?;
            bytes += stored.value.len();
            found[place - 1].push((key, stored));
        }
        if bytes > room.left() {
            // The last page that has rows may be cut short, unless it had all the room to itself.
            let first = found.iter().position(|page| !page.is_empty());
            let last = found.iter().rposition(|page| !page.is_empty());
            found.truncate(last.unwrap_or(0) + usize::from(first == last));
        }
        let (done, rest) = pages.split_at(found.len());
        for ((folder, page), records) in done.iter().zip(found) {
            for (index, (key, stored)) in records.into_iter().enumerate() {
                if index == page.records.max(1) || !room.takes(key.name(), &stored.value) {
                    snapshot.more.insert((*folder).clone());
                    break;
                }
                snapshot.add([(key, stored)]);
            }
        }
        pages = rest;
    }
    Ok(snapshot)
}

async fn fetch(client: &Client, pages: &[(&Key, &Page)], bytes: usize) -> Result<Vec<Row>, Error> {
    let number = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    let folders: Vec<_> = pages.iter().map(|(key, _)| format!("{key}/")).collect();
    let starts: Vec<_> = pages.iter().map(|(_, page)| page.start()).collect();
    // One limit for all pages, because the planner cannot estimate one that varies.
    let largest = pages.iter().fold(1, |max, (_, page)| page.records.max(max));
    let backwards: Vec<_> = pages.iter().map(|(_, page)| page.backwards).collect();
    let given: [(&(dyn ToSql + Sync), Type); 5] = [
        (&folders, Type::TEXT_ARRAY),
        (&starts, Type::TEXT_ARRAY),
        (&number(largest + 1), Type::INT8),
        (&backwards, Type::BOOL_ARRAY),
        (&number(bytes), Type::INT8),
    ];
    client.query_typed(PAGES, &given).await
}
