// The client of this checkout, as the script "build" compiles it.
export * from "../../node/dist/index.mjs";
