-- Nothing here is unique, so only the locks and their gates prevent duplicates.
CREATE TABLE purchase (id bigserial PRIMARY KEY);
CREATE TABLE invoice (purchase bigint NOT NULL);
CREATE INDEX ON invoice (purchase);
CREATE TABLE report (due timestamptz NOT NULL, invoices bigint NOT NULL);
