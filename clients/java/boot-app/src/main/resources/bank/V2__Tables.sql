CREATE TABLE posting (id varchar(36) PRIMARY KEY, note varchar(100) NOT NULL);
CREATE TABLE shedlock (
  name varchar(64) PRIMARY KEY,
  lock_until timestamp NOT NULL,
  locked_at timestamp NOT NULL,
  locked_by varchar(255) NOT NULL
);
