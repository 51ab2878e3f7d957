PRAGMA user_version = 1;
PRAGMA application_id = 285842347;
BEGIN TRANSACTION;
CREATE TABLE chunks(output INTEGER, attempt, position, stored_ms, ending, data);
INSERT INTO "chunks" VALUES(1,1,0,1799418592532,'run',X'');
INSERT INTO "chunks" VALUES(3,1,0,1799418637403,'run',X'');
CREATE TABLE outputs(
        number INTEGER PRIMARY KEY, job, id, owner, tick_ms,
        is_failure DEFAULT 0, size DEFAULT 150, unlogged DEFAULT '', UNIQUE(id, job)
    );
INSERT INTO "outputs" VALUES(1,'pay:default','d7220ce80e1299462686bdad686dd9fd','root',1799418592508,0,190,'redirected');
INSERT INTO "outputs" VALUES(3,'kept:default','85c32ff591c19205249eafe3051cfcb1','root',1799418637381,0,190,'redirected');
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
