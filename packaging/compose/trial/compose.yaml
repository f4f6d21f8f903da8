# A trial: three nodes on one machine, which only that machine can reach. See docs/start/containers.md.
#
#   docker compose up --detach --wait
#   docker compose exec mx1 cat /run/secrets/admin-password     # of admin@example.test
#   docker compose logs mx1 | grep https://                     # the one-time link to the console
#
# The webmail is at https://localhost:11444/.
name: everpost-trial

x-container: &container
  image: ${IMAGE:-localhost/everpost:latest}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  restart: unless-stopped
  stop_grace_period: 150s
  sysctls:
    net.ipv4.ip_unprivileged_port_start: 0
  depends_on:
    secrets:
      condition: service_completed_successfully

x-cluster: &cluster
  EVERPOST_BOOTSTRAP__PEERS: mx1,mx2,mx3
  EVERPOST_BOOTSTRAP__SECRET_FILE: /run/secrets/cluster
  EVERPOST_BOOTSTRAP__DOMAIN: example.test
  EVERPOST_BOOTSTRAP__ADMIN_PASSWORD_FILE: /run/secrets/admin-password
  EVERPOST_LISTEN__ADMIN_NAMES: localhost

services:
  # Generates the cluster's secret and the administrator's password, once.
  secrets:
    <<: *container
    network_mode: none
    healthcheck:
      disable: true
    # At this path, a new volume belongs to the image's user.
    volumes: ["secrets:/var/lib/everpost"]
    working_dir: /var/lib/everpost
    entrypoint:
      - sh
      - -ec
      - |
        umask 077
        for file in cluster admin-password; do
          test -s $$file || { od -An -tx1 -N20 -w20 /dev/urandom | tr -d ' ' >new && sync new && mv new $$file; }
        done

  mx1:
    <<: *node
    volumes: ["mx1:/var/lib/everpost", "secrets:/run/secrets:ro"]
    environment:
      <<: *cluster
      EVERPOST_HOSTNAME: mx1.example.test
      EVERPOST_LISTEN__CLUSTER_ADVERTISED: mx1:7433
      EVERPOST_LISTEN__ADMIN: "*:11443"
      EVERPOST_LISTEN__HTTPS: 11444
      EVERPOST_LISTEN__SUBMISSIONS: 11465
      EVERPOST_LISTEN__IMAPS: 11993
    ports:
      - 127.0.0.1:11025:25
      - 127.0.0.1:11443:11443
      - 127.0.0.1:11444:11444
      - 127.0.0.1:11465:11465
      - 127.0.0.1:11993:11993

  mx2:
    <<: *node
    volumes: ["mx2:/var/lib/everpost", "secrets:/run/secrets:ro"]
    environment:
      <<: *cluster
      EVERPOST_HOSTNAME: mx2.example.test
      EVERPOST_LISTEN__CLUSTER_ADVERTISED: mx2:7433
      EVERPOST_LISTEN__ADMIN: "*:12443"
      EVERPOST_LISTEN__HTTPS: 12444
      EVERPOST_LISTEN__SUBMISSIONS: 12465
      EVERPOST_LISTEN__IMAPS: 12993
    ports:
      - 127.0.0.1:12025:25
      - 127.0.0.1:12443:12443
      - 127.0.0.1:12444:12444
      - 127.0.0.1:12465:12465
      - 127.0.0.1:12993:12993

  mx3:
    <<: *node
    volumes: ["mx3:/var/lib/everpost", "secrets:/run/secrets:ro"]
    environment:
      <<: *cluster
      EVERPOST_HOSTNAME: mx3.example.test
      EVERPOST_LISTEN__CLUSTER_ADVERTISED: mx3:7433
      EVERPOST_LISTEN__ADMIN: "*:13443"
      EVERPOST_LISTEN__HTTPS: 13444
      EVERPOST_LISTEN__SUBMISSIONS: 13465
      EVERPOST_LISTEN__IMAPS: 13993
    ports:
      - 127.0.0.1:13025:25
      - 127.0.0.1:13443:13443
      - 127.0.0.1:13444:13444
      - 127.0.0.1:13465:13465
      - 127.0.0.1:13993:13993

volumes:
  secrets:
  mx1:
  mx2:
  mx3:
