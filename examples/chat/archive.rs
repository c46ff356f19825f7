//! Keeps all conversations in PostgreSQL, for queries across them.
//!
//! A batch may come twice, and that of a deposed leader may even arrive after later ones. So each statement can be repeated, and
//! a deletion is remembered.

use libprocess::prelude::*;
use mesos_keyed::{Projection, StreamChange};
use sqlx::{PgPool, postgres::PgPoolOptions};
use tokio::sync::OnceCell;

use crate::conversation::Line;

/// The lock keeps the instances from creating the tables at the same time.
const SCHEMA: &str = "
    SELECT pg_advisory_xact_lock(1);
    CREATE TABLE IF NOT EXISTS lines (conversation bytea, number bigint, line json, PRIMARY KEY (conversation, number));
    CREATE TABLE IF NOT EXISTS deletions (conversation bytea, number bigint, PRIMARY KEY (conversation, number));";

const ADD_LINES: &str = "
    INSERT INTO lines SELECT conversation, number, line::json
    FROM unnest($1::bytea[], $2::bigint[], $3::text[]) AS new (conversation, number, line)
    WHERE NOT EXISTS (SELECT FROM deletions WHERE conversation = new.conversation AND number > new.number)
    ON CONFLICT DO NOTHING";

const DELETE_LINES: &str = "
    WITH remembered AS (INSERT INTO deletions VALUES ($1, $2) ON CONFLICT DO NOTHING)
    DELETE FROM lines WHERE conversation = $1 AND number < $2";

const UNDO: &str = "
    WITH undeleted AS (DELETE FROM deletions WHERE conversation = $1 AND number >= $2 AND number < $3)
    DELETE FROM lines WHERE conversation = $1 AND number >= $2 AND number < $3";

const LIST_KEYS: &str = "
    SELECT DISTINCT conversation FROM lines WHERE $1::bytea IS NULL OR conversation > $1 ORDER BY conversation LIMIT 1000";

pub(crate) struct Archive {
    pool: PgPool,
    schema: OnceCell<()>,
}

impl Archive {
    /// It connects for the first batch, so the chat also starts while the database is down.
    pub(crate) fn new(url: &str) -> Result<Archive, Exit> {
        Ok(Archive { pool: PgPoolOptions::new().max_connections(4).connect_lazy(url)?, schema: OnceCell::new() })
    }

    async fn create_tables(&self) -> Result<(), Exit> {
        self.schema.get_or_try_init(|| async { sqlx::raw_sql(SCHEMA).execute(&self.pool).await.map(drop) }).await?;
        Ok(())
    }
}

impl Projection<Line> for Archive {
    type Error = Exit;

    async fn apply(&self, changes: Vec<StreamChange<Line>>) -> Result<(), Exit> {
        self.create_tables().await?;

        // A key is stored as bytes, because it may have a NUL, which PostgreSQL's text cannot hold.
        let mut conversations = Vec::new();
        let mut numbers = Vec::new();
        let mut lines = Vec::new();
        for change in changes {
            match change {
                StreamChange::Appended { key, number, item } => {
                    conversations.push(key.into_bytes());
                    numbers.push(number.cast_signed());
                    lines.push(serde_json::to_string(&item)?);
                }
                StreamChange::Deleted { key, number } => {
                    sqlx::query(DELETE_LINES).bind(key.into_bytes()).bind(number.cast_signed()).execute(&self.pool).await?;
                }
                StreamChange::Restored { key, lost } => {
                    let undo = sqlx::query(UNDO).bind(key.into_bytes()).bind(lost.start.cast_signed());
                    undo.bind(lost.end.cast_signed()).execute(&self.pool).await?;
                }
                _ => {}
            }
        }
        sqlx::query(ADD_LINES).bind(conversations).bind(numbers).bind(lines).execute(&self.pool).await?;
        Ok(())
    }

    async fn keys_after(&self, key: Option<String>) -> Result<Vec<String>, Exit> {
        self.create_tables().await?;
        let keys = sqlx::query_scalar(LIST_KEYS).bind(key.map(String::into_bytes)).fetch_all(&self.pool).await?;
        Ok(keys.into_iter().map(String::from_utf8).collect::<Result<_, _>>()?)
    }
}
