PRAGMA user_version = 1;
BEGIN TRANSACTION;
CREATE TABLE coverage(since_ms, until_ms);
INSERT INTO "coverage" VALUES(1798827182150,1798827422162);
CREATE TABLE runs(tick_ms, job, id, state, node, term, duration_ms, code, gap_ms, attempts, stop_cause, changed_ms, is_failure, size DEFAULT 1, PRIMARY KEY(tick_ms, job, id)) WITHOUT ROWID;
INSERT INTO "runs" VALUES(1798827300000,'dump:default','119b8ccbcd7eed97cb813e80be871f48','interrupted','a',1798827191054,406,143,45000,1,'',1798827300706,1,1);
INSERT INTO "runs" VALUES(1798827300000,'dump:default','leader.late-120-09ff86a33e2b75f2af643a1573c513a8','running','a',1798827191054,0,0,45000,1,'',1798827420801,0,1);
CREATE TABLE shares(job, is_failure, size, trimmed_ms, PRIMARY KEY(job, is_failure))
                WITHOUT ROWID;
INSERT INTO "shares" VALUES('',1,0,0);
INSERT INTO "shares" VALUES('dump:default',0,1,0);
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
