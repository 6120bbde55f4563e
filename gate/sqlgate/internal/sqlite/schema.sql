-- The objects of the SQLite gate, separated by blank lines. Released programs refuse a database in
-- which they differ. The triggers keep any writer from lowering a mark.

CREATE TABLE main.holdfast_gate(
	lock TEXT NOT NULL PRIMARY KEY,
	active TEXT NOT NULL, -- fence domain, or empty: none yet
	writes INTEGER NOT NULL, -- writes that passed the gate
	probes INTEGER NOT NULL -- times that a process opened the gate
) STRICT;

CREATE TABLE main.holdfast_gate_mark(
	lock TEXT NOT NULL,
	domain TEXT NOT NULL,
	slot INTEGER NOT NULL,
	number INTEGER NOT NULL CHECK (number > 0),
	token TEXT NOT NULL, -- the highest accepted
	raised_at TEXT NOT NULL, -- by the clock of raised_by
	raised_by TEXT NOT NULL,
	PRIMARY KEY (lock, domain, slot)
) STRICT;

CREATE TRIGGER main.holdfast_gate_mark_insert BEFORE INSERT ON holdfast_gate_mark
WHEN EXISTS (SELECT 1 FROM holdfast_gate_mark AS m WHERE m.lock = NEW.lock AND m.domain = NEW.domain AND m.slot = NEW.slot)
BEGIN SELECT RAISE(ABORT, 'holdfast: a mark is never replaced'); END;

CREATE TRIGGER main.holdfast_gate_mark_update BEFORE UPDATE ON holdfast_gate_mark
WHEN NEW.number <= OLD.number OR NEW.lock <> OLD.lock OR NEW.domain <> OLD.domain OR NEW.slot <> OLD.slot
BEGIN SELECT RAISE(ABORT, 'holdfast: a mark never falls'); END;

CREATE TRIGGER main.holdfast_gate_mark_delete BEFORE DELETE ON holdfast_gate_mark
BEGIN SELECT RAISE(ABORT, 'holdfast: a mark is never deleted'); END;

CREATE TRIGGER main.holdfast_gate_delete BEFORE DELETE ON holdfast_gate
BEGIN SELECT RAISE(ABORT, 'holdfast: a gate is never deleted'); END;
