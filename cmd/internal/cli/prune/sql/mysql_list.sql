-- Format arguments: the domain, the floor, the prefix, the last lock so far, and the number of locks.
SELECT m.lock_name, COUNT(*), SUM(m.number < %[2]d),
  MAX(m.domain <> '%[1]s') OR NOT ((SELECT g.active FROM holdfast_gate g WHERE g.lock_name = m.lock_name) <=> '%[1]s')
FROM holdfast_gate_mark m FORCE INDEX (PRIMARY) WHERE m.lock_name >= x'%[3]x' AND m.lock_name > x'%[4]x'
GROUP BY m.lock_name ORDER BY m.lock_name LIMIT %[5]d
