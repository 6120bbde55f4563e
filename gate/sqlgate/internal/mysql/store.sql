INSERT INTO holdfast_gate_mark VALUES (guarded, d, 0, n, offered, UTC_TIMESTAMP(6), USER())
    ON DUPLICATE KEY UPDATE number = n, token = offered, raised_at = UTC_TIMESTAMP(6), raised_by = USER()
