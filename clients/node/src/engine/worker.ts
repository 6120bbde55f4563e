// The entry point of the engine's worker, which has the connections. The build embeds it in the library as a string.
import { post, serve } from "../renewal/commands.js";
import { type Command, type EngineAssignment, type Outcome, outcomeOf, valueOf } from "../renewal/protocol.js";
import { Database } from "./database.js";
import { Dialer } from "./dialer.js";
import type { Target } from "./protocol.js";

const targets = new Map<string, Target>();
const databases = new Map<string, Database>();
const passwordRequests = new Map<number, (outcome: Outcome<string>) => void>();
let nextPasswordKey = 0;

async function askPassword(passwordId: number): Promise<string> {
  const key = nextPasswordKey++;
  post({ type: "password", key, passwordId });
  const outcome = await new Promise<Outcome<string>>((resolve) => passwordRequests.set(key, resolve));
  passwordRequests.delete(key);
  return valueOf(outcome);
}

/** Returns the database of a target. It is forgotten when it has become idle. */
function databaseOf(targetId: string): Database {
  let database = databases.get(targetId);
  if (!database) {
    const target = targets.get(targetId)!;
    const { passwordId } = target;
    const dialer = new Dialer(target, passwordId === undefined ? undefined : () => askPassword(passwordId));
    database = new Database(target, dialer, () => {
      databases.delete(targetId);
      post({ type: "idle-target", targetId });
    });
    databases.set(targetId, database);
  }
  return database;
}

function handle(command: Command): void {
  if (command.type === "query") {
    const { key, targetId, statement } = command;
    void outcomeOf(databaseOf(targetId).run(statement)).then((outcome) => post({ type: "answer", key, outcome }));
  } else if (command.type === "add-target") {
    targets.set(command.target.id, command.target);
  } else if (command.type === "remove-target") {
    targets.delete(command.targetId);
  } else if (command.type === "password") {
    passwordRequests.get(command.key)?.(command.outcome);
  }
}

serve({
  sender: (assignment, owner) => databaseOf((assignment as EngineAssignment).targetId).sender(assignment.session.id, owner),
  handle,
});
