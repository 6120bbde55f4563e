import postgres from "postgres";
import { openWith } from "./postgres.mjs";

export const open = (settings) => openWith(postgres, settings);
