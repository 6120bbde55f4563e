CREATE TABLE orders (id bigint PRIMARY KEY, billed boolean NOT NULL DEFAULT false);
CREATE INDEX ON orders (id) WHERE NOT billed;
CREATE TABLE invoices (number bigint PRIMARY KEY, order_id bigint NOT NULL);
