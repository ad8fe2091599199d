-- What Aries adds to the monitor of pg_auto_failover: see docs/internals/store-watcher.md. set-up.sh runs this file in one transaction.
-- No view or foreign key refers to the extension's tables, because these would block its upgrades.
CREATE SCHEMA IF NOT EXISTS aries;

-- Two servers that report at the same moment of a failover deadlock, and the default would cost a second.
ALTER DATABASE pg_auto_failover SET deadlock_timeout = '20ms';

-- A server is kept out of the synchronous set until `ends`, which can be put off until `latest`.
CREATE TABLE IF NOT EXISTS aries.holds (nodeid bigint PRIMARY KEY, ends timestamptz NOT NULL, latest timestamptz NOT NULL);

-- The servers whose link the watcher has seen in good order.
CREATE TABLE IF NOT EXISTS aries.proven_links (nodeid bigint PRIMARY KEY);

-- Until `ends`, a failed health check of a server may be the fault of the monitor's own link.
CREATE TABLE IF NOT EXISTS aries.excuses (nodeid bigint PRIMARY KEY, ends timestamptz NOT NULL);

CREATE OR REPLACE FUNCTION aries.is_held(id bigint) RETURNS boolean LANGUAGE sql AS $$
  SELECT EXISTS (SELECT FROM aries.holds WHERE nodeid = id AND ends > clock_timestamp())
$$;

-- The end of the log that the primary has written alone, until the standby has reported that it has come so far.
CREATE TABLE IF NOT EXISTS aries.backlog (lsn pg_lsn NOT NULL);

-- The monitor calls a standby `secondary` when it lacks less than 16 MB, and before the primary has begun to wait for it.
CREATE OR REPLACE FUNCTION aries.is_standby_complete() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  RETURN NOT EXISTS (SELECT FROM aries.backlog) AND NOT EXISTS (
    SELECT FROM pgautofailover.node WHERE reportedstate = 'wait_primary' AND goalstate IN ('wait_primary', 'primary', 'draining')
  );
END $$;

CREATE OR REPLACE FUNCTION aries.guard() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  -- Other formations on this monitor are not those of set-up.sh.
  IF EXISTS (SELECT FROM pgautofailover.node WHERE (formationid, groupid) <> (NEW.formationid, NEW.groupid)) THEN
    RETURN NEW;
  END IF;
  IF OLD.reportedstate = 'wait_primary' AND NEW.reportedstate IN ('primary', 'apply_settings') THEN
    DELETE FROM aries.backlog;
    INSERT INTO aries.backlog VALUES (NEW.reportedlsn);
  ELSIF NEW.goalstate = 'secondary' THEN
    DELETE FROM aries.backlog WHERE lsn <= NEW.reportedlsn;
  END IF;
  IF OLD.goalstate = 'secondary' AND NEW.goalstate = 'prepare_promotion' AND NOT aries.is_standby_complete() THEN
    RAISE 'the standby % is not promoted while it may lack acknowledged writes; if the primary is lost for good, drop it with --force', NEW.nodename;
  END IF;
  -- A report that crosses a failover is judged by the roles from before it, and would let the old primary work alone.
  IF OLD.goalstate IN ('draining', 'demote_timeout', 'demoted', 'prepare_maintenance') AND NEW.goalstate IN ('wait_primary', 'primary') THEN
    RAISE 'the server % is being replaced, and does not go on as the primary', NEW.nodename;
  END IF;
  -- The monitor has no rule for a standby that fails while the primary begins to wait for it, and all writes would hang.
  IF OLD.goalstate = 'primary' AND NEW.goalstate = 'primary' AND NEW.reportedstate IN ('wait_primary', 'apply_settings') THEN
    UPDATE pgautofailover.node SET goalstate = 'catchingup' WHERE goalstate = 'secondary' AND reportedstate = 'secondary' AND (NOT reportedpgisrunning
      OR health = 0 AND reporttime < now() - current_setting('pgautofailover.node_considered_unhealthy_timeout')::interval);
  END IF;
  -- A failover that is led over a bad link would stop a healthy primary, and take many seconds.
  IF NEW.health = 0 AND NEW.reporttime > now() - interval '1 min'
    AND EXISTS (SELECT FROM aries.excuses WHERE nodeid = NEW.nodeid AND ends > clock_timestamp()) THEN
    NEW.health := 1;
  END IF;
  -- The monitor does the rest by its own rules: the primary does not wait for a standby that does not run, and no failover chooses it.
  IF NEW.goalstate IN ('secondary', 'catchingup') AND aries.is_held(NEW.nodeid) THEN
    NEW.reportedpgisrunning := false;
  END IF;
  RETURN NEW;
END $$;

CREATE OR REPLACE TRIGGER aries_guard BEFORE UPDATE ON pgautofailover.node FOR EACH ROW EXECUTE FUNCTION aries.guard();

-- The two data servers. `role` is null while a server changes its role, is behind, or is in maintenance.
CREATE OR REPLACE FUNCTION aries.servers() RETURNS TABLE (
  id bigint, name text, host text, port int, role text, is_healthy boolean, is_candidate boolean, is_held boolean, is_proven boolean,
  report_age_ms float8
) LANGUAGE plpgsql AS $$
BEGIN
  -- An upgrade of the extension can replace its table.
  IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgname = 'aries_guard' AND tgenabled <> 'D') THEN
    RAISE undefined_object USING MESSAGE = 'the trigger aries_guard is missing';
  END IF;
  RETURN QUERY SELECT nodeid, nodename, nodehost, nodeport,
    CASE WHEN goalstate = 'primary' AND reportedstate IN ('primary', 'wait_primary') THEN 'primary'
      WHEN goalstate = 'secondary' AND reportedstate = 'secondary' AND replicationquorum AND NOT aries.is_held(nodeid) THEN 'standby' END,
    health = 1 AND reportedpgisrunning AND reporttime > clock_timestamp() - interval '2.5 s',
    candidatepriority > 0 AND aries.is_standby_complete(), aries.is_held(nodeid), nodeid IN (SELECT nodeid FROM aries.proven_links),
    1000 * extract(epoch FROM clock_timestamp() - reporttime)::float8
  FROM pgautofailover.node WHERE (SELECT count(*) FROM pgautofailover.node) = 2 ORDER BY nodeid;
END $$;

-- Keeps a server out for `duration`, which `aries.prolong` can stretch to `longest`.
CREATE OR REPLACE FUNCTION aries.hold(server bigint, duration interval, longest interval) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO aries.holds AS present VALUES (server, clock_timestamp() + duration, clock_timestamp() + longest)
    ON CONFLICT (nodeid) DO UPDATE SET ends = greatest(present.ends, excluded.ends),
      latest = CASE WHEN aries.is_held(server) THEN greatest(present.latest, excluded.latest) ELSE excluded.latest END;
  -- The update runs the guard, and the notification wakes the primary's pg_autoctl, which would sleep for up to a second.
  UPDATE pgautofailover.node SET nodeid = nodeid WHERE nodeid = server;
  PERFORM pg_notify('state', json_build_object('type', 'state', 'formation', formationid, 'groupId', groupid, 'nodeId', nodeid,
      'name', nodename, 'host', nodehost, 'port', nodeport, 'reportedState', reportedstate, 'goalState', goalstate, 'health', 'bad')::text)
    FROM pgautofailover.node WHERE nodeid = server;
END $$;

CREATE OR REPLACE FUNCTION aries.prolong(server bigint, duration interval) RETURNS void LANGUAGE sql AS $$
  UPDATE aries.holds SET ends = least(latest, clock_timestamp() + duration) WHERE nodeid = server AND aries.is_held(server)
$$;

CREATE OR REPLACE FUNCTION aries.excuse(server bigint, duration interval) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO aries.excuses VALUES (server, clock_timestamp() + duration) ON CONFLICT (nodeid) DO UPDATE SET ends = excluded.ends;
  -- The update runs the guard for a check that has failed already.
  UPDATE pgautofailover.node SET nodeid = nodeid WHERE nodeid = server AND health = 0;
END $$;

-- Lets the other server work alone, if that is safe: a primary hands over, and a standby leaves the synchronous set.
CREATE OR REPLACE FUNCTION aries.take_out(server bigint, duration interval, longest interval) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  own record;
  other record;
BEGIN
  PERFORM FROM pgautofailover.node ORDER BY nodeid FOR UPDATE;
  SELECT * INTO own FROM aries.servers() WHERE id = server;
  SELECT * INTO other FROM aries.servers() WHERE id <> server AND is_healthy;
  IF own.role = 'primary' AND other.role = 'standby' AND other.is_candidate THEN
    PERFORM pgautofailover.perform_failover(formationid, groupid) FROM pgautofailover.node WHERE nodeid = server;
  ELSIF (own.role = 'standby' AND other.role = 'primary') IS NOT TRUE THEN
    RETURN false;
  END IF;
  PERFORM aries.hold(server, duration, longest);
  RETURN true;
END $$;

-- Takes the next step towards the stop of a server, and tells whether the stop has nothing left to wait for.
CREATE OR REPLACE FUNCTION aries.prepare_stop(server_name text) RETURNS boolean LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own pgautofailover.node;
  other pgautofailover.node;
BEGIN
  SELECT * INTO own FROM pgautofailover.node WHERE nodename = server_name;
  SELECT n.* INTO other FROM pgautofailover.node n JOIN aries.servers() s ON s.id = n.nodeid WHERE s.is_healthy AND s.name <> server_name;
  IF own.goalstate IN ('secondary', 'catchingup') AND other.goalstate IN ('primary', 'wait_primary') THEN
    -- The hold outlasts the stop. After the next start, the server returns as any standby does.
    PERFORM aries.hold(own.nodeid, '3 s', '3 s');
    -- pg_autoctl restarts a standby that leaves, and a stop in the middle of that would hang for seconds.
    RETURN (other.goalstate, other.reportedstate, own.reportedstate) = ('wait_primary', 'wait_primary', 'catchingup');
  ELSIF own.goalstate IN ('primary', 'wait_primary') AND other.goalstate = 'secondary' AND other.replicationquorum AND other.candidatepriority > 0 THEN
    RETURN aries.take_out(own.nodeid, '0 s', '0 s');
  ELSIF own.goalstate = 'primary' AND (SELECT count(*) > 2 AND bool_or(goalstate = 'secondary' AND health = 1) FROM pgautofailover.node) THEN
    -- With further data servers, the monitor holds an election.
    PERFORM pgautofailover.perform_failover();
  END IF;
  RETURN true;
EXCEPTION WHEN deadlock_detected THEN
  RETURN false;
END $$;

-- aries-postgres.service calls this before it stops a data server, and limits the time.
CREATE OR REPLACE PROCEDURE aries.announce_stop(server_name text) LANGUAGE plpgsql AS $$
BEGIN
  FOR attempt IN 1..50 LOOP
    EXIT WHEN aries.prepare_stop(server_name);
    COMMIT;
    PERFORM pg_sleep(0.2);
  END LOOP;
END $$;

REVOKE ALL ON ALL ROUTINES IN SCHEMA aries FROM PUBLIC;
GRANT USAGE ON SCHEMA aries TO autoctl_node;
GRANT EXECUTE ON ROUTINE aries.prepare_stop, aries.announce_stop TO autoctl_node;
