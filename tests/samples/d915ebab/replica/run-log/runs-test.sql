PRAGMA user_version = 1;
BEGIN TRANSACTION;
CREATE TABLE coverage(since_ms, until_ms);
INSERT INTO "coverage" VALUES(1799418796226,1799418976231);
CREATE TABLE runs(tick_ms, job, id, state, node, term, duration_ms, code, gap_ms, attempts, stop_cause, changed_ms, is_failure, size DEFAULT 1, PRIMARY KEY(tick_ms, job, id)) WITHOUT ROWID;
INSERT INTO "runs" VALUES(1799418960000,'dump:default','5ce487601a9d18e2f6c5b8476e6bb42d','interrupted','a',1799418805197,851,143,45000,1,'',1799418960886,1,1);
CREATE TABLE shares(job, is_failure, size, trimmed_ms, PRIMARY KEY(job, is_failure))
                WITHOUT ROWID;
INSERT INTO "shares" VALUES('',1,0,0);
INSERT INTO "shares" VALUES('dump:default',1,1,0);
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
