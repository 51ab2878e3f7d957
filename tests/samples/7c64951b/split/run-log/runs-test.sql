PRAGMA user_version = 1;
BEGIN TRANSACTION;
CREATE TABLE coverage(since_ms, until_ms);
INSERT INTO "coverage" VALUES(1799040902745,1799040977643);
CREATE TABLE runs(tick_ms, job, id, state, node, term, duration_ms, code, gap_ms, attempts, stop_cause, changed_ms, is_failure, size DEFAULT 1, PRIMARY KEY(tick_ms, job, id)) WITHOUT ROWID;
INSERT INTO "runs" VALUES(1799040904546,'pay:default','a8e8f9496ad160211b3f51620a30e7b7','done','b',1799040901750,50,0,3600000,1,'',1799040922278,0,1);
INSERT INTO "runs" VALUES(1799040918049,'pay:default','cbbc0462e3d61a4f8bd7980d25ca4d4a','done','a',1799040916583,277,0,3600000,1,'',1799040918627,0,1);
INSERT INTO "runs" VALUES(1799040948430,'leaky:default','7c0dece210505589434bd78941f3b4f0','failed','a',1799040916583,126,3,45000,1,'',1799040948602,1,1);
INSERT INTO "runs" VALUES(1799040950505,'kept:default','eb9a5e5b9445360d9d6aa10e7e5e67b0','failed','a',1799040916583,70,3,45000,1,'',1799040950629,1,1);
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
