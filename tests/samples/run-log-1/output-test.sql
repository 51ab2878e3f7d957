PRAGMA user_version = 1;
BEGIN TRANSACTION;
CREATE TABLE chunks(output INTEGER, attempt, position, stored_ms, ending, data);
INSERT INTO "chunks" VALUES(1,1,0,1768355762055,'',X'73796E6365640A');
INSERT INTO "chunks" VALUES(2,1,0,1768355762055,'',X'636166C3A9201B5B33316D6572726F720D0A');
INSERT INTO "chunks" VALUES(1,1,7,1768355762055,'run',X'');
INSERT INTO "chunks" VALUES(2,1,18,1768355763055,'',X'6C6561646572206F6E63653A20617474656D7074203120657869746564207769746820333B207265747279696E6720696E2031730A');
INSERT INTO "chunks" VALUES(2,1,71,1768355763055,'attempt',X'');
INSERT INTO "chunks" VALUES(2,2,0,1768355764055,'',X'636166C3A9201B5B33316D6572726F720D0A');
INSERT INTO "chunks" VALUES(2,2,18,1768355764055,'run',X'');
INSERT INTO "chunks" VALUES(3,1,0,1768355766055,'run',X'6C6561646572206F6E63653A2074686520636F6D6D616E64207761732073746F707065643A2069742072616E20666F72206C6F6E676572207468616E206974206D61790A');
INSERT INTO "chunks" VALUES(5,1,0,1768355822046,'',X'73796E6365640A');
INSERT INTO "chunks" VALUES(5,1,7,1768355822046,'run',X'');
INSERT INTO "chunks" VALUES(4,1,0,1768355841055,'run',X'');
INSERT INTO "chunks" VALUES(6,1,0,1768355942055,'',X'73796E6365640A');
INSERT INTO "chunks" VALUES(6,1,7,1768355942055,'run',X'');
INSERT INTO "chunks" VALUES(7,1,0,1768356002047,'',X'73796E6365640A');
INSERT INTO "chunks" VALUES(7,1,7,1768356002047,'run',X'');
INSERT INTO "chunks" VALUES(8,1,0,1768356062077,'',X'73796E6365640A');
INSERT INTO "chunks" VALUES(8,1,7,1768356062077,'run',X'');
INSERT INTO "chunks" VALUES(9,1,0,1768356122120,'',X'73796E6365640A');
INSERT INTO "chunks" VALUES(9,1,7,1768356122120,'run',X'');
INSERT INTO "chunks" VALUES(10,1,0,1768356182030,'',X'73796E6365640A');
INSERT INTO "chunks" VALUES(10,1,7,1768356182030,'run',X'');
INSERT INTO "chunks" VALUES(11,1,0,1768356211330,'',X'73796E6365640A');
INSERT INTO "chunks" VALUES(11,1,7,1768356211330,'run',X'');
CREATE TABLE outputs(
        number INTEGER PRIMARY KEY, job, id, owner, tick_ms,
        is_failure DEFAULT 0, size DEFAULT 150, unlogged DEFAULT '', UNIQUE(id, job)
    );
INSERT INTO "outputs" VALUES(1,'sync:default','7e1007d7b95dac64d892da5efc8d5c7d','root',1768355761055,0,237,'');
INSERT INTO "outputs" VALUES(2,'again:default','438a96bb86399207685d2578acfb210b','root',1768355761055,1,439,'');
INSERT INTO "outputs" VALUES(3,'slow:default','d6c8fb4e3cd910b4a24a2ad9bb30b2fb','root',1768355761055,1,258,'');
INSERT INTO "outputs" VALUES(4,'long:default','253c649d8de3da970d560394e3f2c264','root',1768355761055,0,190,'');
INSERT INTO "outputs" VALUES(5,'sync:default','3f993b1d63ea0c061a8edf4f0c68f562','root',1768355821046,0,237,'');
INSERT INTO "outputs" VALUES(6,'sync:default','c6a1b5c6b0c14926d22222fc88d83b24','root',1768355941055,0,237,'');
INSERT INTO "outputs" VALUES(7,'sync:default','3cab9d393d157db668f6886903744256','root',1768356001047,0,237,'');
INSERT INTO "outputs" VALUES(8,'sync:default','00d19cf5ab9f46369605831e9816676e','root',1768356061077,0,237,'');
INSERT INTO "outputs" VALUES(9,'sync:default','aa2f1247ab49b2a2e84921999bdfe7b8','root',1768356121120,0,237,'');
INSERT INTO "outputs" VALUES(10,'sync:default','594a5cb0208a9a46b9e1e09aaa5fed4d','root',1768356181030,0,237,'');
INSERT INTO "outputs" VALUES(11,'sync:default','leader.manual-eb0d0851c04091ed1031886eea33e1ee','root',1768356210330,0,237,'');
CREATE TABLE shares(job, is_failure, size, trimmed_ms, PRIMARY KEY(job, is_failure))
                WITHOUT ROWID;
INSERT INTO "shares" VALUES('',1,0,0);
INSERT INTO "shares" VALUES('again:default',0,0,0);
INSERT INTO "shares" VALUES('again:default',1,439,0);
INSERT INTO "shares" VALUES('long:default',0,190,0);
INSERT INTO "shares" VALUES('slow:default',0,0,0);
INSERT INTO "shares" VALUES('slow:default',1,258,0);
INSERT INTO "shares" VALUES('sync:default',0,1896,0);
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
