PRAGMA user_version = 1;
BEGIN TRANSACTION;
CREATE TABLE coverage(since_ms, until_ms);
INSERT INTO "coverage" VALUES(1798826788791,1798826861442);
CREATE TABLE runs(tick_ms, job, id, state, node, term, duration_ms, code, gap_ms, attempts, stop_cause, changed_ms, is_failure, size DEFAULT 1, PRIMARY KEY(tick_ms, job, id)) WITHOUT ROWID;
INSERT INTO "runs" VALUES(1798826789141,'pay:default','70d4f8d0ee5694423db6c81ff0ff91c7','done','b',1798826787805,18,0,3600000,1,'',1798826801876,0,1);
INSERT INTO "runs" VALUES(1798826800669,'pay:default','d3ba9aa3f34ebf930bb4aab7fd3ff037','done','a',1798826800415,25,0,3600000,1,'',1798826800877,0,1);
INSERT INTO "runs" VALUES(1798826844226,'leaky:default','a26a0fa9f59f1b211cdd0092edcc4ff7','failed','a',1798826800415,17,3,45000,1,'',1798826844260,1,1);
INSERT INTO "runs" VALUES(1798826844505,'kept:default','741533bff5dc0bd49899c2b4487c716a','failed','a',1798826800415,18,3,45000,1,'',1798826844539,1,1);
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
