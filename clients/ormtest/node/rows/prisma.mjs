import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "@prisma/client";
import pg from "pg";
import { OrmGate } from "../holdfast.mjs";

export function open({ url, connections }) {
  const pool = new pg.Pool({ connectionString: url, max: connections });
  // Prisma's own limits, of 2 and 5 seconds, are too short for a busy machine.
  const prisma = new PrismaClient({ adapter: new PrismaPg(pool), transactionOptions: { maxWait: 120_000, timeout: 120_000 } });
  return {
    db: prisma,
    pool,
    gate: (options) =>
      new OrmGate(prisma.$transaction.bind(prisma), {
        query: (text, tx) => (tx ?? prisma).$queryRawUnsafe(text),
        pool,
        ...options,
      }),
    transaction: (work) => prisma.$transaction(work),
    write: (tx, table, id) => tx[table].create({ data: { id } }),
    sql: (tx, text) => tx.$executeRawUnsafe(text),
    close: () => prisma.$disconnect().then(() => pool.end()),
  };
}
