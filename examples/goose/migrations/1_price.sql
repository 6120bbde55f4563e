-- +goose Up
CREATE TABLE price (amount int NOT NULL);
INSERT INTO price VALUES (5);
