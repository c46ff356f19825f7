name: dask
package:
  version: "1.1.0"
  description: Dask, parallel computing for Python, as a scheduler with workers that can follow the load
  tags: [python, analytics, compute]
  tested: Dask 2026.8.0 from conda-forge
  notes: |
    Pass the output of `mesos service endpoints dask.scheduler` to distributed.Client. The dashboard needs bokeh.
    A worker that scaling removes hands over its results. Those of a lost or restarted worker are computed again.
    A restart of the scheduler ends all computations.
    There is no authentication: anyone who reaches the scheduler or a worker can run code as the stack's user.
    This package has no options for authentication or TLS. Clients need the same versions of Dask and Python as the stack.
    An installed Dask has no other libraries, such as NumPy. For those, set `path` to your own environment, or `image`.

options:
  version: { type: string, default: "2026.8.0", description: "The version of Dask to install. If you set it, PATH is not searched." }
  python: { type: string, default: "3.12", description: "The version of Python to install. If you set it, PATH is not searched." }
  workers: { type: integer, default: 2, minimum: 1, description: Number of workers }
  max_workers: { type: integer, default: 0, minimum: 0, description: "If above `workers`, more start while Dask has work for them" }
  threads: { type: integer, default: 1, minimum: 1, description: Threads of each worker }
  cpus: { type: number, default: 1, minimum: 0.01, description: CPUs of each worker }
  mem: { type: integer, default: 1024, minimum: 256, description: Memory of each worker in MiB }
  scheduler_cpus: { type: number, default: 0.5, minimum: 0.01, description: CPUs of the scheduler }
  scheduler_mem: { type: integer, default: 1024, minimum: 256, description: Memory of the scheduler in MiB }
  config: { type: map, default: {}, description: "Dask's settings, such as distributed.scheduler.allowed-failures" }

program:
  needs: [dask, python3]
  conda: ["distributed={{ options.version }}", "python={{ options.python }}"]
  version_command: dask --version

security: { auth: false }

services:
  scheduler:
    # It keeps its address, and stores nothing.
    stateful: true
    cpus: "{{ options.scheduler_cpus }}"
    mem: "{{ options.scheduler_mem }}"
    ports: [client, dashboard]
    command: |
      . ./config.sh
      exec dask scheduler --host "$SERVICE_HOST" --port "$PORT_CLIENT" --dashboard-address "$SERVICE_HOST:$PORT_DASHBOARD"
    ready:
      command: python3 get.py "$SERVICE_HOST:$PORT_DASHBOARD" /json/counts.json
    files: &files
      config.sh: |
        {% for key, value in options.config|items %}
        export "DASK_$(echo {{ key }} | tr a-z- A-Z_ | sed 's/\./__/g')="{{ value }}
        {% endfor %}
      get.py: |
        # Requests a path from an address, and prints a member of the JSON response if one is named.
        import http.client, json, sys

        address, path, *members = sys.argv[1:]
        connection = http.client.HTTPConnection(address, timeout=10)
        connection.request("GET", path)
        response = connection.getresponse()
        if response.status != 200:
            sys.exit(f"{address}{path} has the status {response.status}")
        for member in members:
            print(json.load(response)[member])

  worker:
    depends_on: [scheduler]
    instances: "{{ options.workers }}"
    cpus: "{{ options.cpus }}"
    mem: "{{ options.mem }}"
    ports: [worker, nanny, http]
    command: |
      . ./config.sh
      exec dask worker {{ dependencies.scheduler.instances[0].addresses.client }} --host "$SERVICE_HOST" \
        --worker-port "$PORT_WORKER" --nanny-port "$PORT_NANNY" --dashboard-address "$SERVICE_HOST:$PORT_HTTP" \
        --nthreads {{ options.threads }} --memory-limit {{ options.mem }}MiB --local-directory "$PWD/spill" --death-timeout 60
    ready:
      command: python3 get.py "$SERVICE_HOST:$PORT_HTTP" /health
    autoscale:
      min: "{{ options.workers }}"
      max: "{{ [options.workers, options.max_workers]|max }}"
      command: python3 get.py {{ dependencies.scheduler.instances[0].addresses.dashboard }} /json/counts.json desired_workers
      target: 1
      interval: 5s
      cooldown: 60s
    hooks:
      leave: |
        python3 - "$SCHEDULER_ADDRESSES" "tcp://$SERVICE_HOST:$PORT_WORKER" <<'END'
        import sys
        from distributed import Client

        scheduler, worker = sys.argv[1:]
        with Client(scheduler) as client:
            if worker in client.nthreads() and not client.retire_workers([worker], close_workers=False, remove=False):
                sys.exit("the other workers cannot take this worker's results")
        END
    files: *files
