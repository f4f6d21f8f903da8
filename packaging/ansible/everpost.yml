# Installs, joins and updates the nodes of one site. See docs/operations/ansible.md.
#
#   ansible-playbook -i inventory.yml everpost.yml -e everpost_package=/path/to/everpost.deb
- name: Install, join and update Everpost
  hosts: everpost
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    package_copy: /var/cache/everpost.deb
    members: "{{ ansible_play_hosts | map('extract', hostvars) | selectattr('identity.stat.exists')
      | map(attribute='inventory_hostname') | list }}"
    # The machine on which the cluster's commands run.
    seed: "{{ (members + ansible_play_hosts) | first }}"
    setup: "{{ ['everpost', 'setup', '--domain', everpost_domain] + everpost_setup_options | default([]) }}"
  tasks:
    - name: Check the variables
      ansible.builtin.assert:
        that: everpost_domain is defined and everpost_package is defined
        fail_msg: Set everpost_domain to the mail domain, and everpost_package to the path of the Debian package.
        quiet: true

    - name: Find the machines that are nodes already
      ansible.builtin.stat:
        path: "{{ everpost_data_dir | default('/var/lib/everpost') }}/identity"
        get_checksum: false
      register: identity

    - name: Refuse to create a second cluster
      ansible.builtin.assert:
        that: members | length > 0 or ansible_play_hosts | length == groups.everpost | length
        fail_msg: None of these machines is a node. Add one to --limit, or leave --limit out.
        quiet: true

    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ everpost_package }}"
        dest: "{{ package_copy }}"
        mode: "0644"

    - name: Install the package, which restarts nothing
      ansible.builtin.apt:
        deb: "{{ package_copy }}"
        allow_downgrade: "{{ everpost_allow_downgrade | default(false) }}"

    - name: Create the cluster
      ansible.builtin.command:
        argv: "{{ setup + ['--name', inventory_hostname, '--password-file', '/dev/stdin']
          + everpost_cluster_options | default([]) }}"
        stdin: "{{ lookup('ansible.builtin.password', inventory_dir ~ '/admin-password') }}"
      when: inventory_hostname == seed and not identity.stat.exists
      register: created
      failed_when: false
      no_log: true

    - name: Create a join token for each new machine
      ansible.builtin.command:
        argv: [everpost, --json, node, add, "{{ inventory_hostname }}"]
      delegate_to: "{{ seed }}"
      when: inventory_hostname != seed and not identity.stat.exists and not hostvars[seed].created.rc | default(0)
      register: token
      failed_when: false
      no_log: true

    - name: Join the cluster
      ansible.builtin.command:
        argv: "{{ setup + ['--join', '-'] }}"
        stdin: "{{ (token.stdout | from_json).token }}"
      when: token is not skipped and token.rc == 0
      throttle: 1
      register: joined
      failed_when: false
      no_log: true

    # The three tasks above hide their output, which has the password and tokens.
    - name: Report why a machine was not set up
      ansible.builtin.fail:
        msg: "{{ errors[0].stderr or errors[0].stdout }}"
      vars:
        errors: "{{ [created, token, joined] | selectattr('rc', 'defined') | selectattr('rc') | list }}"
      when: errors | length > 0

    - name: Restart the outdated nodes one by one, up to the first unhealthy one
      ansible.builtin.command:
        argv: "{{ ['everpost', '--json', 'cluster', 'restart', '--update', '--yes']
          + everpost_restart_options | default([]) }}"
      when: inventory_hostname == seed
      register: update
      changed_when: update.rc == 0 and (update.stdout | from_json).nodes | length > 0
      tags: restart
