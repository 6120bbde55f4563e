// The entry point of the engine's worker, which has the connections. The build embeds it in the library as a string.
import { post, serve } from "../renewal/commands.js";
import { type Command, type EngineAssignment, type Outcome, outcomeOf, valueOf } from "../renewal/protocol.js";
import { databaseOf } from "./database.js";

const passwordRequests = new Map<number, (outcome: Outcome<string>) => void>();
let nextPasswordKey = 0;

async function askPassword(passwordId: number): Promise<string> {
  const key = nextPasswordKey++;
  post({ type: "password", key, passwordId });
  const outcome = await new Promise<Outcome<string>>((resolve) => passwordRequests.set(key, resolve));
  passwordRequests.delete(key);
  return valueOf(outcome);
}

function handle(command: Command): void {
  if (command.type === "query") {
    const { key, target, statement } = command;
    void outcomeOf(databaseOf(target, askPassword).run(statement)).then((outcome) => post({ type: "answer", key, outcome }));
  } else if (command.type === "password") {
    passwordRequests.get(command.key)?.(command.outcome);
  }
}

serve({
  sender: (assignment, owner) => databaseOf((assignment as EngineAssignment).target, askPassword).sender(assignment.session.id, owner),
  handle,
});
