CREATE TABLE item (id int);
INSERT INTO item VALUES (1);
