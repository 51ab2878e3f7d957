PRAGMA user_version = 1;
BEGIN TRANSACTION;
CREATE TABLE coverage(since_ms, until_ms);
INSERT INTO "coverage" VALUES(1799418581687,1799418653369);
CREATE TABLE runs(tick_ms, job, id, state, node, term, duration_ms, code, gap_ms, attempts, stop_cause, changed_ms, is_failure, size DEFAULT 1, PRIMARY KEY(tick_ms, job, id)) WITHOUT ROWID;
INSERT INTO "runs" VALUES(1799418581812,'pay:default','6c973a8cebcb468d8b768c7dafe1b3f3','done','b',1799418580690,14,0,3600000,1,'',1799418593008,0,1);
INSERT INTO "runs" VALUES(1799418592504,'pay:default','d7220ce80e1299462686bdad686dd9fd','done','a',1799418592358,18,0,3600000,1,'',1799418592712,0,1);
INSERT INTO "runs" VALUES(1799418636225,'leaky:default','be44a57dcaaa619d1f5f6c51eaca5641','failed','a',1799418592358,18,3,45000,1,'',1799418636252,1,1);
INSERT INTO "runs" VALUES(1799418637377,'kept:default','85c32ff591c19205249eafe3051cfcb1','failed','a',1799418592358,17,3,45000,1,'',1799418637405,1,1);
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
