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
IF to_regproc('doyen_write') IS NULL THEN BEGIN
    -- Locks and commits within one message of the client. A plain statement would keep its locks until the next one, Sync.
    CREATE PROCEDURE doyen_write(statement text, id text, name text, number bigint, data bytea, INOUT result bigint)
    LANGUAGE plpgsql AS $write$ BEGIN
        -- The wait for a dead synchronous standby outlasts its client. With four locks, at most four sessions get that far.
        IF NOT EXISTS (SELECT FROM generate_series(0, 3) slot WHERE pg_try_advisory_xact_lock(5264719038180 + slot)) THEN
            PERFORM pg_advisory_xact_lock(5264719038180 + floor(random() * 4)::int);
        END IF;
        EXECUTE statement INTO result USING id, name, number, data;
        COMMIT;
    END $write$;
EXCEPTION WHEN insufficient_privilege OR raise_exception THEN
    -- The role has lost CREATE since the tables were made, or an event trigger forbids it. It then uses a plain statement.
END; END IF;
END $schema$;
