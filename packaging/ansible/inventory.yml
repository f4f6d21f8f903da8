# The machines of one site. The names become the names of the nodes.
everpost:
  hosts:
    mx1: {ansible_host: 192.168.1.11}
    mx2: {ansible_host: 192.168.1.12}
    mx3: {ansible_host: 192.168.1.13}
  vars:
    ansible_user: root
    everpost_domain: example.org
