-- All migrations run for each revision of the stack, so each one must be safe to repeat.
CREATE TABLE IF NOT EXISTS visits (
    number bigserial PRIMARY KEY,
    at timestamptz NOT NULL DEFAULT now()
);
