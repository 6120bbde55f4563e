// Repeats these tests on the PostgreSQL engine.
process.env.HOLDFAST_TEST_BACKEND ??= "engine";
await import("../closing.test.mjs");
