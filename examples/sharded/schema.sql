CREATE TABLE orders (
    id       bigserial PRIMARY KEY,
    shard    int NOT NULL CHECK (shard BETWEEN 0 AND 7), -- shard.Of(customer, 8)
    invoiced boolean NOT NULL DEFAULT false
);
CREATE INDEX ON orders (shard, id) WHERE NOT invoiced;

CREATE TABLE invoices (
    id       bigserial PRIMARY KEY,
    order_id bigint NOT NULL REFERENCES orders
);
