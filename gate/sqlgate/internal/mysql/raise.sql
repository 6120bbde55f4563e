        INSERT INTO holdfast_gate VALUES (guarded, d) ON DUPLICATE KEY UPDATE active = IF(active = '', d, active);  -- waits for the writers
        INSERT INTO holdfast_gate_mark VALUES (guarded, d, 0, n, offered, UTC_TIMESTAMP(6), USER())
          ON DUPLICATE KEY UPDATE token = IF(n > number, offered, token), raised_at = IF(n > number, UTC_TIMESTAMP(6), raised_at),
            raised_by = IF(n > number, USER(), raised_by), number = GREATEST(number, n);
        CALL holdfast_judge(guarded, offered, FALSE, n, d);
