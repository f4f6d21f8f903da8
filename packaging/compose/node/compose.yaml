# One node of a real cluster. Copy example.env to .env and edit it. See docs/start/containers.md.
name: everpost

services:
  everpost:
    image: ${IMAGE:?set IMAGE in .env}
    # Docker's port proxy would hide senders' addresses from SPF, DNS lists and bans.
    network_mode: host
    env_file: .env
    environment:
      # In the host's network, the image's defaults would open these two to everyone.
      EVERPOST_LISTEN__ADMIN: ${EVERPOST_LISTEN__ADMIN:-127.0.0.1:7434}
      EVERPOST_LISTEN__METRICS: ${EVERPOST_LISTEN__METRICS:-127.0.0.1:9080}
    volumes:
      - data:/var/lib/everpost
      - ./secrets:/run/secrets:ro
    restart: unless-stopped
    stop_grace_period: 150s
    read_only: true
    security_opt: ["no-new-privileges:true"]
    # Docker gives capabilities only to root. setpriv changes to the image's user, and keeps the one for low ports.
    user: root
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE, SETUID, SETGID]
    entrypoint:
      - setpriv
      - --reuid=everpost
      - --regid=everpost
      - --clear-groups
      - --inh-caps=-all,+net_bind_service
      - --ambient-caps=+net_bind_service
      - everpost
    command: [run, --config, /etc/everpost/everpost.toml]

volumes:
  data:
