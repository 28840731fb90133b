//! Binaries in PostgreSQL, as rows of chunks (`schema.sql`).
//!
//! Every statement is a transaction of its own, so a slow client holds no lock and no connection.
//! An upload writes its chunks under a random id and becomes visible when that row gets its name.
//! The connection is not the metadata store's, whose heartbeats must not wait behind chunks.
//!
//! A transfer continues on a new connection if its own breaks. A client that needs over 10 s for
//! one chunk counts as silent. At most four writes run at once in a database.

mod session;

use super::chunks::{Chunks, Cleanup};
use super::monitor::Monitor;
use async_trait::async_trait;
use bytes::Bytes;
use doyen_core::store::key::{escape, unescape};
use doyen_metadata::postgres::PostgresOptions;
use doyen_runtime::store::{BinaryDao, BinaryError, Content, OBJECTS_PAGE_MAX, ObjectPage, Reach};
use futures_util::{StreamExt, stream};
use session::{Parameter, Session, Values};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, Type};

/// What an upload or a download holds in memory.
const CHUNK_BYTES: usize = 512 * 1024;

// The statements that write. Their placeholders are the fields of `Values`.
const RENEW: &str = "UPDATE doyen_objects SET stored_at = now() WHERE name = $2 RETURNING bytes";
const APPEND: &str = "
    WITH upload AS (INSERT INTO doyen_objects VALUES ($1, NULL, 0, now()) ON CONFLICT DO NOTHING)
    INSERT INTO doyen_chunks VALUES ($1, $3, $4) ON CONFLICT DO NOTHING RETURNING start";
/// Changes no row if a failover lost some of the chunks.
const PUBLISH: &str = "
    UPDATE doyen_objects SET name = $2, bytes = $3, stored_at = now()
    WHERE id = $1 AND (SELECT sum(octet_length(data)) FROM doyen_chunks WHERE object = $1) = $3
    RETURNING bytes";
const DISCARD: &str = "DELETE FROM doyen_objects WHERE id = $1 AND name IS NULL RETURNING bytes";
/// Removes what crashed writers left behind: no upload lasts a day.
const DISCARD_ABANDONED: &str = "
    DELETE FROM doyen_objects WHERE name IS NULL AND stored_at < now() - interval '1 day'
    RETURNING bytes";
const DELETE: &str = "DELETE FROM doyen_objects WHERE name = $2 RETURNING bytes";
/// The row lock orders this against a renewal, and the condition is checked again after it.
const DELETE_OLDER: &str = "
    DELETE FROM doyen_objects
    WHERE name = $2 AND extract(epoch FROM now() - stored_at) * 1000000 >= $3 RETURNING bytes";

/// The objects in a PostgreSQL database; other processes may share them.
#[non_exhaustive]
pub struct PostgresBinaries {
    session: Arc<Session>,
    monitor: Arc<Monitor>,
}

impl PostgresBinaries {
    /// Connects, and creates its tables, at the first use.
    #[must_use]
    pub fn open(options: PostgresOptions) -> Self {
        Self {
            session: Session::new(options),
            monitor: Monitor::new("PostgreSQL".to_owned()),
        }
    }

    /// Keeps [`BinaryDao::reach`] up to date, also while the store is not used.
    #[doc(hidden)]
    pub fn keep_probing(&self) {
        let session = Arc::clone(&self.session);
        self.monitor.keep_probing(move |_| {
            let session = Arc::clone(&session);
            async move { Ok(session.ping().await?) }
        });
    }

    /// Resets the age of an object and returns its size; `None` if it does not exist.
    async fn renew(&self, escaped: &str) -> io::Result<Option<u64>> {
        self.session.write(RENEW, Values::of_object(escaped)).await
    }

    /// Writes the chunks and returns their size.
    async fn append(&self, id: &str, content: Content) -> Result<i64, BinaryError> {
        let mut chunks = Chunks::new(content, CHUNK_BYTES);
        let mut start = 0_i64;
        loop {
            let chunk = chunks.next().await?;
            let values = Values {
                number: start,
                data: &chunk,
                ..Values::of_upload(id)
            };
            self.session.write(APPEND, values).await?;
            start += length(&chunk);
            if chunk.len() < CHUNK_BYTES {
                return Ok(start);
            }
        }
    }
}

#[async_trait]
impl BinaryDao for PostgresBinaries {
    async fn put(&self, name: &str, content: Content) -> Result<u64, BinaryError> {
        let escaped = escape(name);
        if let Some(size) = self.renew(&escaped).await? {
            return Ok(size);
        }
        let id = uuid::Uuid::new_v4().simple().to_string();
        let discard = {
            let session = Arc::clone(&self.session);
            let id = id.clone();
            Cleanup::new(async move {
                if let Err(error) = session.write(DISCARD, Values::of_upload(&id)).await {
                    tracing::debug!(%error, "a partial upload is left to the sweep");
                }
            })
        };
        let bytes = self.append(&id, content).await?;
        let values = Values {
            name: &escaped,
            number: bytes,
            ..Values::of_upload(&id)
        };
        let failure = match self.session.write(PUBLISH, values).await {
            Ok(Some(size)) => {
                discard.dismiss();
                return Ok(size);
            }
            Ok(None) => {
                let text = "PostgreSQL lost a part of the upload, as in a failover";
                io::Error::new(ErrorKind::ConnectionAborted, text)
            }
            Err(error) => error,
        };
        // The usual cause: another upload of this name was quicker.
        Ok(self.renew(&escaped).await?.ok_or(failure)?)
    }

    async fn get(&self, name: &str) -> Result<Content, BinaryError> {
        let find = "SELECT id, bytes FROM doyen_objects WHERE name = $1";
        let escaped = escape(name);
        let rows = self.session.query(find, &[text(&escaped)]).await;
        let rows = rows.map_err(BinaryError::from);
        self.monitor.observe(&rows);
        let Some(row) = rows?.pop() else {
            return Err(BinaryError::NotFound(name.to_owned()));
        };
        let download = Download {
            session: Arc::clone(&self.session),
            id: column(&row, 0)?,
            start: 0,
            end: column(&row, 1)?,
        };
        Ok(stream::try_unfold(download, Download::next).boxed())
    }

    async fn delete(&self, name: &str) -> Result<(), BinaryError> {
        let escaped = escape(name);
        self.session
            .write(DELETE, Values::of_object(&escaped))
            .await?;
        Ok(())
    }

    async fn list(&self) -> Result<Vec<String>, BinaryError> {
        let all = "SELECT name FROM doyen_objects WHERE name IS NOT NULL";
        let mut names = Vec::new();
        for row in self.session.query(all, &[]).await? {
            names.extend(unescape(column(&row, 0)?));
        }
        Ok(names)
    }

    async fn page(&self, after: Option<&str>) -> Result<ObjectPage, BinaryError> {
        if after.is_none() {
            self.session
                .write(DISCARD_ABANDONED, Values::default())
                .await?;
        }
        let some = format!(
            "SELECT name, (extract(epoch FROM now() - stored_at) * 1000)::bigint FROM doyen_objects
             WHERE name > $1 ORDER BY name LIMIT {OBJECTS_PAGE_MAX}"
        );
        let after = after.unwrap_or_default().to_owned();
        let rows = self.session.query(&some, &[text(&after)]).await?;
        let mut page = ObjectPage::default();
        for row in &rows {
            let age = Duration::from_millis(column::<i64>(row, 1)?.try_into().unwrap_or(0));
            let name = unescape(column(row, 0)?);
            page.objects.extend(name.map(|name| (name, age)));
        }
        if let Some(last) = rows.get(OBJECTS_PAGE_MAX - 1) {
            page.next = Some(column(last, 0)?);
        }
        Ok(page)
    }

    async fn delete_older(&self, name: &str, age: Duration) -> Result<bool, BinaryError> {
        let escaped = escape(name);
        let values = Values {
            number: i64::try_from(age.as_micros()).unwrap_or(i64::MAX),
            ..Values::of_object(&escaped)
        };
        Ok(self.session.write(DELETE_OLDER, values).await?.is_some())
    }

    fn reach(&self) -> Reach {
        self.monitor.reach()
    }
}

/// The part of an object that is still to be read.
struct Download {
    session: Arc<Session>,
    id: String,
    start: i64,
    end: i64,
}

impl Download {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, BinaryError> {
        if self.start >= self.end {
            return Ok(None);
        }
        let read = "SELECT data FROM doyen_chunks WHERE object = $1 AND start = $2";
        let parameters: [Parameter<'_>; 2] = [text(&self.id), (&self.start, Type::INT8)];
        let row = self.session.query(read, &parameters).await?.pop();
        let chunk: Option<Vec<u8>> = row.map(|row| column(&row, 0)).transpose()?;
        let Some(chunk) = chunk.filter(|chunk| !chunk.is_empty()) else {
            return Err(io::Error::other("the object was deleted while it was read").into());
        };
        self.start += length(&chunk);
        Ok(Some((chunk.into(), self)))
    }
}

fn text(value: &String) -> Parameter<'_> {
    (value, Type::TEXT)
}

fn column<'a, T: FromSql<'a>>(row: &'a Row, index: usize) -> io::Result<T> {
    row.try_get(index).map_err(io::Error::other)
}

fn length(chunk: &[u8]) -> i64 {
    i64::try_from(chunk.len()).unwrap_or(i64::MAX)
}
