-- +goose Up
-- Applied twice, this would turn a price of 5 into 50,000 cents.
UPDATE price SET amount = amount * 100;
