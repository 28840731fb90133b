-- Runs at each connection and creates what is missing. Two connections wait for each other.
DO $schema$ BEGIN
PERFORM pg_advisory_xact_lock(5264719038173);
IF to_regclass('doyen_objects') IS NULL THEN
    CREATE TABLE doyen_objects (
        id text COLLATE "C" PRIMARY KEY,    -- random
        name text COLLATE "C" UNIQUE,       -- escaped; NULL until the upload is complete
        bytes bigint NOT NULL,
        stored_at timestamptz NOT NULL      -- of the last put
    );
    CREATE TABLE doyen_chunks (
        object text COLLATE "C" REFERENCES doyen_objects ON DELETE CASCADE,
        start bigint,                       -- the offset of its first byte
        data bytea NOT NULL,
        PRIMARY KEY (object, start)
    );
    -- Jars and wheels are compressed already.
    ALTER TABLE doyen_chunks ALTER data SET STORAGE EXTERNAL;
END IF;
END $schema$;
