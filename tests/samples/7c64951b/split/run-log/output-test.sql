PRAGMA user_version = 1;
PRAGMA application_id = 729680845;
BEGIN TRANSACTION;
CREATE TABLE chunks(output INTEGER, attempt, position, stored_ms, ending, data);
INSERT INTO "chunks" VALUES(1,1,0,1799040918437,'run',X'');
INSERT INTO "chunks" VALUES(3,1,0,1799040950641,'run',X'');
CREATE TABLE outputs(
        number INTEGER PRIMARY KEY, job, id, owner, tick_ms,
        is_failure DEFAULT 0, size DEFAULT 150, unlogged DEFAULT '', UNIQUE(id, job)
    );
INSERT INTO "outputs" VALUES(1,'pay:default','cbbc0462e3d61a4f8bd7980d25ca4d4a','root',1799040918102,0,190,'redirected');
INSERT INTO "outputs" VALUES(3,'kept:default','eb9a5e5b9445360d9d6aa10e7e5e67b0','root',1799040950518,1,190,'redirected');
CREATE TABLE shares(job, is_failure, size, trimmed_ms, PRIMARY KEY(job, is_failure))
                WITHOUT ROWID;
INSERT INTO "shares" VALUES('',1,0,0);
INSERT INTO "shares" VALUES('kept:default',1,190,0);
INSERT INTO "shares" VALUES('pay:default',0,190,0);
CREATE INDEX chunks_in_order ON chunks(output, attempt, position);
CREATE TRIGGER delete_chunks AFTER DELETE ON outputs
        BEGIN DELETE FROM chunks WHERE output = old.number; END;
CREATE TRIGGER count_insert AFTER INSERT ON outputs BEGIN 
            INSERT OR IGNORE INTO shares VALUES(new.job, new.is_failure, 0, 0);
            UPDATE shares SET size = size + new.size WHERE (job, is_failure) = (new.job, new.is_failure);
         END;
CREATE TRIGGER count_update AFTER UPDATE ON outputs BEGIN UPDATE shares SET size = size - old.size WHERE (job, is_failure) = (old.job, old.is_failure); 
            INSERT OR IGNORE INTO shares VALUES(new.job, new.is_failure, 0, 0);
            UPDATE shares SET size = size + new.size WHERE (job, is_failure) = (new.job, new.is_failure);
         END;
CREATE TRIGGER count_delete AFTER DELETE ON outputs BEGIN UPDATE shares SET size = size - old.size WHERE (job, is_failure) = (old.job, old.is_failure); END;
COMMIT;
