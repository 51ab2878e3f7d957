PRAGMA user_version = 1;
BEGIN TRANSACTION;
CREATE TABLE coverage(since_ms, until_ms);
INSERT INTO "coverage" VALUES(1799101906957,1799101978470);
CREATE TABLE runs(tick_ms, job, id, state, node, term, duration_ms, code, gap_ms, attempts, stop_cause, changed_ms, is_failure, size DEFAULT 1, PRIMARY KEY(tick_ms, job, id)) WITHOUT ROWID;
INSERT INTO "runs" VALUES(1799101907096,'pay:default','732cdce4f07a637ea1c6909048befedf','done','b',1799101905960,9,0,3600000,1,'',1799101918078,0,1);
INSERT INTO "runs" VALUES(1799101917599,'pay:default','0ca2c5cdaa6b0c6130c44811d1c26f99','done','a',1799101917465,18,0,3600000,1,'',1799101917809,0,1);
INSERT INTO "runs" VALUES(1799101961618,'leaky:default','ff9385b673b0734b380b7ef08f79f015','failed','a',1799101917465,58,3,45000,1,'',1799101961709,1,1);
INSERT INTO "runs" VALUES(1799101963152,'kept:default','2e91c4a9723b1fa34aac913f61109ce6','failed','a',1799101917465,40,3,45000,1,'',1799101963205,1,1);
CREATE TABLE shares(job, is_failure, size, trimmed_ms, PRIMARY KEY(job, is_failure))
                WITHOUT ROWID;
INSERT INTO "shares" VALUES('',1,0,0);
INSERT INTO "shares" VALUES('kept:default',1,1,0);
INSERT INTO "shares" VALUES('leaky:default',1,1,0);
INSERT INTO "shares" VALUES('pay:default',0,2,0);
CREATE INDEX misses ON runs(job, tick_ms) WHERE state = 'missed';
CREATE TRIGGER count_insert AFTER INSERT ON runs BEGIN 
            INSERT OR IGNORE INTO shares VALUES(new.job, new.is_failure, 0, 0);
            UPDATE shares SET size = size + new.size WHERE (job, is_failure) = (new.job, new.is_failure);
         END;
CREATE TRIGGER count_update AFTER UPDATE ON runs BEGIN UPDATE shares SET size = size - old.size WHERE (job, is_failure) = (old.job, old.is_failure); 
            INSERT OR IGNORE INTO shares VALUES(new.job, new.is_failure, 0, 0);
            UPDATE shares SET size = size + new.size WHERE (job, is_failure) = (new.job, new.is_failure);
         END;
CREATE TRIGGER count_delete AFTER DELETE ON runs BEGIN UPDATE shares SET size = size - old.size WHERE (job, is_failure) = (old.job, old.is_failure); END;
COMMIT;
