PRAGMA user_version = 1;
BEGIN TRANSACTION;
CREATE TABLE coverage(since_ms, until_ms);
INSERT INTO "coverage" VALUES(1799419331566,1799419572124);
CREATE TABLE runs(tick_ms, job, id, state, node, term, duration_ms, code, gap_ms, attempts, stop_cause, changed_ms, is_failure, size DEFAULT 1, PRIMARY KEY(tick_ms, job, id)) WITHOUT ROWID;
INSERT INTO "runs" VALUES(1799419380000,'line-nyu4sq7a6b:default','leader.line-af719ae89601d619d208a0c0ee4bb47e','done','a',1799419179397,8,0,45000,1,'',1799419381078,0,1);
INSERT INTO "runs" VALUES(1799419440000,'line-nyu4sq7a6b:default','due-1799419440000','missed','a',0,0,0,45000,1,'',1799419571101,1,1);
CREATE TABLE shares(job, is_failure, size, trimmed_ms, PRIMARY KEY(job, is_failure))
                WITHOUT ROWID;
INSERT INTO "shares" VALUES('',1,0,0);
INSERT INTO "shares" VALUES('line-nyu4sq7a6b:default',0,1,0);
INSERT INTO "shares" VALUES('line-nyu4sq7a6b:default',1,1,0);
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
