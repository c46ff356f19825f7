name: postgresql
package:
  version: "1.1.0"
  description: PostgreSQL, a relational database, as one instance without failover
  tags: [database, sql, postgres]
  tested: PostgreSQL 17.10 and 18.6 from conda-forge
  notes: |
    This is one instance without failover: while its host is down, so is the database, and only a backup survives that host's disk.
    A service of the same role gets DATABASE_URL with `depends_on: { database: STACK.server }`.
    For other clients, `mesos service credentials STACK` prints the user, the password and the certificate authority.
    `mesos exec STACK.server-0 sh postgresql.sh psql` logs in as the superuser.

options:
  cpus: { type: number, default: 0.5, minimum: 0.01, description: CPUs of the server }
  mem: { type: integer, default: 1024, minimum: 256, description: Memory of the server in MiB. A quarter of it is for shared buffers. }
  disk: { type: integer, default: 4096, minimum: 512, description: Size of the volume in MiB. The write-ahead log takes about a quarter. }
  config:
    type: map
    default: {}
    description: Further settings of the server, such as max_connections
    refused:
      listen_addresses: the server listens at its agent's address
      port: the scheduler chooses the port
      unix_socket_*: the package's scripts use the socket
      data_directory: the data is in the volume
      hba_file: all users may log in with their passwords, except for the superuser
      ssl: use the option tls
      ssl_cert_file: the certificate is generated
      ssl_key_file: the key is generated
  version:
    type: string
    default: "18.6"
    description: The version to install from conda-forge
    # A major version cannot read the files of another one, but it can load the dump of an older one.
    upgrades: { "17": [], "18": [] }
    restores: { "17": ["18"] }
  tls: { type: boolean, default: true, description: Accept only encrypted connections }
  backup_to: { type: string, default: "", description: "Where backups go: a directory that all agents mount, or s3://BUCKET/PREFIX" }
  backup_schedule: { type: string, default: "", description: "When to make backups, as a cron expression in UTC" }
  backup_keep: { type: integer, default: 0, minimum: 0, description: Number of scheduled backups to keep. 0 keeps all. }
  backup_secret: { type: string, default: "", description: The secret with the endpoint and the keys for S3 }

program:
  needs: [postgres, initdb, pg_ctl, pg_dumpall, psql, vacuumdb, flock, gzip]
  # A PostgreSQL on the host is likely to have another major version, so it is never used in place of this one.
  provides: []
  conda: ["postgresql={{ options.version }}", openssl]
  version_command: postgres --version | sed 's/^postgres (PostgreSQL) \([^ ]*\).*/PostgreSQL \1/'

security:
  auth: true
  tls: "{{ options.tls }}"
  passwords: [PASSWORD]
  client: { user: app, password: $PASSWORD, database: app }

services:
  server:
    stateful: true
    max_instances: 1
    refuses_root: true
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    volume: "{{ options.disk }}"
    ports: [client]
    client_url: "postgresql://app:$PASSWORD@$ADDRESS/app?sslmode={{ 'require' if options.tls else 'disable' }}"
    command: exec sh postgresql.sh start
    ready: { command: sh postgresql.sh ready, interval: 1s }
    update: { watch: 2s }
    # The server stops its own processes, and then writes a checkpoint.
    kill_mode: main
    kill_grace: 2mins
    backup:
      to: "{{ options.backup_to }}"
      schedule: "{{ options.backup_schedule }}"
      keep: "{{ options.backup_keep }}"
      secret: "{{ options.backup_secret }}"
    hooks:
      backup: sh postgresql.sh backup
      restore: sh postgresql.sh restore
    files:
      pg_hba.conf: |
        # Only the task's Unix user can reach the socket.
        local all all trust
        host all postgres all reject
        {{ "hostssl" if options.tls else "host" }} all all all scram-sha-256
      # A dump is loaded with an empty search_path. A function that names another one without its schema then fails in a generated
      # column, a constraint, an index or a materialized view. So each function has a path of its own while the dump loads.
      before-load.sql: |
        CREATE SCHEMA mesos_restore;
        CREATE FUNCTION mesos_restore.set_path() RETURNS event_trigger LANGUAGE plpgsql SET search_path = pg_catalog AS $$
        DECLARE
          this pg_database;
          created record;
          statement text;
        BEGIN
          SELECT * INTO this FROM pg_database WHERE datname = current_database();
          FOR created IN
            SELECT object_identity, schema_name FROM pg_event_trigger_ddl_commands()
            JOIN pg_proc ON classid = 'pg_proc'::regclass AND objid = pg_proc.oid
            WHERE NOT EXISTS (SELECT FROM unnest(proconfig) setting WHERE starts_with(setting, 'search_path='))
          LOOP
            statement := format('ALTER FUNCTION %s SET search_path FROM CURRENT', created.object_identity);
            -- The last schema marks the path as ours.
            PERFORM set_config('search_path', concat_ws(', ',
              quote_ident(created.schema_name),
              (SELECT string_agg(split_part(setting, '=', 2), ', ' ORDER BY setrole = this.datdba DESC, setdatabase DESC)
                FROM pg_db_role_setting, unnest(setconfig) setting
                WHERE setdatabase IN (0, this.oid) AND starts_with(setting, 'search_path=')),
              this.datdba::regrole,
              (SELECT nullif(reset_val, '') FROM pg_settings WHERE name = 'search_path'),
              (SELECT string_agg(DISTINCT extnamespace::regnamespace::text, ', ') FROM pg_extension),
              'public, mesos_restore'), true);
            EXECUTE statement;
            SET LOCAL search_path = pg_catalog;
          END LOOP;
        END
        $$;
        CREATE EVENT TRIGGER mesos_restore ON ddl_command_end WHEN TAG IN ('CREATE FUNCTION')
          EXECUTE FUNCTION mesos_restore.set_path();
      after-load.sql: |
        SET search_path = pg_catalog;
        SELECT format('ALTER FUNCTION %s RESET search_path', oid::regprocedure) FROM pg_proc, unnest(proconfig) setting
          WHERE setting LIKE 'search_path=%, mesos_restore' \gexec
        DROP EVENT TRIGGER mesos_restore;
        DROP FUNCTION mesos_restore.set_path();
        DROP SCHEMA mesos_restore;
      postgresql.sh: |
        set -eu
        # `mesos exec` does not put the program on PATH.
        [ -z "${SERVICE_PROGRAM:-}" ] || PATH=$(cd "$SERVICE_PROGRAM" && pwd)/bin:$PATH
        umask 077
        # The sandbox's path is too long for a socket, so the server and its clients reach that directory through a descriptor.
        exec 9<private
        export PGHOST=/proc/self/fd/9 PGPORT="$PORT" PGUSER=postgres

        fail() {
          echo "$1" >&2
          exit 1
        }

        # Runs a server program with the settings. Of two values for a setting, the later one wins.
        # Shared memory is in the directory, because logind empties /dev/shm when the user's last session ends.
        with_settings() { # directory, program and its first arguments...
          directory=$1
          shift
          exec "$@" -D "$directory" \
            -c shared_buffers={{ service.mem // 4 }}MB -c effective_cache_size={{ service.mem // 2 }}MB \
            -c max_wal_size={{ options.disk // 4 }}MB -c dynamic_shared_memory_type=mmap \
            {% for key, value in options.config|items %}
            -c {{ key ~ "=" ~ value }} \
            {% endfor %}
            {% if options.tls %}
            -c ssl=on -c "ssl_cert_file=$PWD/private/cert.pem" -c "ssl_key_file=$PWD/private/key.pem" \
            {% endif %}
            -c "hba_file=$PWD/pg_hba.conf" -c "unix_socket_directories=$PGHOST" -c "port=$PORT" -c "listen_addresses=$address"
        }

        # Every process of the server inherits the lock. Once it is ours, the server's own lock file is left from a crash, and
        # may name an unrelated process.
        lock_volume() {
          exec 8<data/.
          until flock -n 8; do
            echo "waiting for the processes of the previous server to end" >&2
            sleep 1
          done
          rm -f data/postgresql/postmaster.pid
        }

        # The directory data/new becomes the database only when it is complete, so an interrupted attempt starts over.
        create_cluster() {
          rm -rf data/new
          # The built-in locale does not depend on the host's libraries, so indexes stay valid on any host.
          # pg_trgm and text search ask the C library what a letter is, and its locale C knows only ASCII.
          initdb --username postgres --auth reject --encoding UTF8 --locale C.UTF-8 --locale-provider builtin \
            --builtin-locale C.UTF-8 --data-checksums --no-instructions --no-sync data/new
        }

        commit_cluster() {
          initdb --sync-only data/new
          mv data/new data/postgresql
          sync data/.
        }

        # Runs the SQL on stdin, one statement a line, while no server runs. A statement is not logged, as it may have a password.
        run_alone() ( # directory
          address=
          with_settings "$1" postgres --single -c exit_on_error=on -c log_min_error_statement=panic postgres
        )

        check_version() {
          stored=$(cat data/postgresql/PG_VERSION)
          running=$(postgres --version | sed 's/^[^0-9]*\([0-9]*\).*/\1/')
          [ "$stored" = "$running" ] ||
            fail "the volume has data of PostgreSQL $stored, which $running cannot read; go back to a version $stored"
        }

        start() {
          [ "$(id -u)" != 0 ] ||
            fail "PostgreSQL refuses to run as root; install it as another stack with --user NAME, on agents that switch users"
          lock_volume
          if [ ! -e data/postgresql ]; then
            create_cluster
            printf '%s\n' 'CREATE ROLE app LOGIN' 'CREATE DATABASE app OWNER app' | run_alone data/new >/dev/null
            commit_cluster
          fi
          check_version
          # The secret may have changed, and a restored role has the password of another stack.
          printf '%s\n' 'SET log_statement = none' 'SET log_min_duration_statement = -1' 'SET default_transaction_read_only = off' \
            "ALTER ROLE app PASSWORD '$(cat private/PASSWORD)'" | run_alone data/postgresql >/dev/null
          serve
        }

        # On SIGTERM the server would wait for all clients to leave. On SIGINT it ends their sessions, and shuts down cleanly.
        serve() {
          address=$SERVICE_HOST
          with_settings data/postgresql postgres &
          server=$!
          trap 'kill -INT "$server"; wait "$server"; exit' TERM
          wait "$server"
        }

        # pg_isready would also pass a server that accepts connections, but fails each of them.
        ready() {
          sql --dbname postgres --command 'SELECT 1' 2>/dev/null
        }

        sql() { # arguments of psql
          psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 "$@" >/dev/null
        }

        # The dump has all roles and databases. It shows each database at one instant.
        backup() {
          rm -f private/failed
          { pg_dumpall || touch private/failed; } | gzip -1
          [ ! -e private/failed ]
        }

        # A new database is a copy of template0, so that gets the file too.
        run_in_all_databases() { # file
          sql --dbname postgres --command 'ALTER DATABASE template0 ALLOW_CONNECTIONS true'
          psql --no-psqlrc --dbname postgres -At0 --command 'SELECT datname FROM pg_database' >private/databases
          xargs -0 -I {} env PGDATABASE={} PGOPTIONS="$PGOPTIONS -c event_triggers=off" \
            psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 --file "$1" <private/databases
          sql --dbname postgres --command 'ALTER DATABASE template0 ALLOW_CONNECTIONS false'
        }

        # A server without a network address loads the dump.
        restore() {
          lock_volume
          create_cluster >&2
          address=
          with_settings data/new postgres </dev/null >&2 &
          server=$!
          trap 'kill -QUIT "$server"' EXIT
          # These settings in the configuration, or in a database, are meant for the application.
          export PGOPTIONS="-c statement_timeout=0 -c transaction_timeout=0 -c default_transaction_read_only=off"
          until ready; do
            kill -0 "$server" 2>/dev/null || fail "the server does not start; check the option config"
            sleep 0.2
          done
          run_in_all_databases before-load.sql
          rm -f private/failed
          # The superuser exists already. The roles come before any data, which may have the same line.
          superuser='/^CREATE ROLE postgres;$/'
          { gzip -d || touch private/failed; } | LC_ALL=C sed "1,$superuser{${superuser}d;}" | sql --dbname postgres
          [ ! -e private/failed ] || fail "the backup is damaged; restore another one"
          vacuumdb --all --analyze-only --quiet
          run_in_all_databases after-load.sql
          pg_ctl stop --pgdata data/new --mode fast --timeout 3600 --silent
          trap - EXIT
          commit_cluster >&2
        }

        case ${1:-} in
        start | ready | backup | restore) "$1" ;;
        psql) PGDATABASE=app exec "$@" ;;
        *) fail "usage: sh postgresql.sh psql [ARGUMENT...]" ;;
        esac
