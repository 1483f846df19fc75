CREATE TABLE tickets (id integer PRIMARY KEY, buyer text);
CREATE TABLE accounts (id text PRIMARY KEY, balance integer NOT NULL);
CREATE TABLE rates (currency text PRIMARY KEY, rate double precision);

-- For fencedTransaction(). The function fencingSchemaSql() returns this statement.
CREATE TABLE fencing_tokens (resource text PRIMARY KEY, token bigint NOT NULL);

INSERT INTO tickets (id) VALUES (1), (2), (3), (4), (5), (6), (7);
INSERT INTO accounts (id, balance) VALUES ('a', 1000), ('b', 1000), ('c', 1000);
INSERT INTO rates (currency) VALUES ('USD');
