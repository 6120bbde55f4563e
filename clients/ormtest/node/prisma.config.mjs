// With a driver adapter and the engine "js", Prisma 6 needs no native engine, which is not an npm package.
// If schema.prisma is invalid, the CLI ignores its engineType and tries to download one.
import { PrismaPg } from "@prisma/adapter-pg";
import { defineConfig } from "prisma/config";

export default defineConfig({
  schema: "schema.prisma",
  experimental: { adapter: true },
  engine: "js",
  adapter: async () => new PrismaPg({ connectionString: process.env.DATABASE_URL }),
});
