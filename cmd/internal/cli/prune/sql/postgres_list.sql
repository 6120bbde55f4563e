-- Parameters: the domain, the floor, the prefix, the last lock so far, and the number of locks.
SELECT m.lock, count(*), count(*) FILTER (WHERE m.number < $2),
	bool_or(m.domain <> $1) OR (SELECT g.active FROM "holdfast".holdfast_gate AS g WHERE g.lock = m.lock) IS DISTINCT FROM $1
FROM "holdfast".holdfast_gate_mark AS m WHERE m.lock >= $3 AND m.lock > $4 GROUP BY m.lock ORDER BY m.lock LIMIT $5
