import postgres from "postgres3";
import { openWith } from "./postgres.mjs";

export const open = (settings) => openWith(postgres, settings);
