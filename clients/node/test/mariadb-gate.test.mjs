// Repeats the tests of the MySQL gate on MariaDB.
import { useMariaDB } from "./support/mysql.mjs";

useMariaDB();
await import("./mysql-gate.test.mjs");
