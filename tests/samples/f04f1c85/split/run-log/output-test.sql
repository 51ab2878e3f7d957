PRAGMA user_version = 1;
PRAGMA application_id = 1743596535;
BEGIN TRANSACTION;
CREATE TABLE chunks(output INTEGER, attempt, position, stored_ms, ending, data);
INSERT INTO "chunks" VALUES(1,1,0,1799101917630,'run',X'');
INSERT INTO "chunks" VALUES(3,1,0,1799101963201,'run',X'');
CREATE TABLE outputs(
        number INTEGER PRIMARY KEY, job, id, owner, tick_ms,
        is_failure DEFAULT 0, size DEFAULT 150, unlogged DEFAULT '', UNIQUE(id, job)
    );
INSERT INTO "outputs" VALUES(1,'pay:default','0ca2c5cdaa6b0c6130c44811d1c26f99','root',1799101917607,0,190,'redirected');
INSERT INTO "outputs" VALUES(3,'kept:default','2e91c4a9723b1fa34aac913f61109ce6','root',1799101963155,0,190,'redirected');
CREATE TABLE shares(job, is_failure, size, trimmed_ms, PRIMARY KEY(job, is_failure))
                WITHOUT ROWID;
INSERT INTO "shares" VALUES('',1,0,0);
INSERT INTO "shares" VALUES('kept:default',0,190,0);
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
