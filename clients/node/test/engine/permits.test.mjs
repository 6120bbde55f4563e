// Repeats these tests on the PostgreSQL engine. Waiters behind a pooler have the most to do.
process.env.HOLDFAST_TEST_BACKEND ??= "pooled";
await import("../permits.test.mjs");
