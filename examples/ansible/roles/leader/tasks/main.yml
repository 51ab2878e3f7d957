---
# A role that installs the package, configures a node, starts its agent, and checks for a leader.
# Run: site.yml applies it to the group `nodes`
- name: Require one list of Redis servers
  ansible.builtin.assert:
    that: (leader_addresses | length > 0) != (leader_instances | length > 0)
    fail_msg: Set either leader_addresses, or leader_instances for existing Redis servers.
    quiet: true

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ leader_package }}"
    dest: /var/cache/leader.deb
    mode: "0644"

- name: Install the package
  ansible.builtin.apt:
    deb: /var/cache/leader.deb
    update_cache: true # a new machine has no package lists
    cache_valid_time: 86400
  register: leader_installation

- name: Check the crontabs
  ansible.builtin.include_tasks: check_crontabs.yml
  # A dry run does not install the version that would check them.
  when: leader_crontabs | length > 0 and not (ansible_check_mode and leader_installation is changed)

- name: Install apprise if an alert command uses it
  ansible.builtin.apt:
    name: apprise
  when: leader_on_trouble | string is search('apprise')

- name: Check whether the agent runs
  ansible.builtin.command: systemctl is-active leader # noqa: command-instead-of-module
  register: leader_agent
  changed_when: false
  failed_when: false
  check_mode: false
  when: leader_addresses | length > 0

- name: Create or join the cluster
  ansible.builtin.include_tasks: setup.yml
  when: leader_addresses | length > 0 and leader_agent.rc != 0

- name: Read the name of the node's cluster
  ansible.builtin.command:
    argv: [grep, -oP, '^\s*cluster\s*=\s*.\K[\w.-]+', /etc/leader/leader.toml]
  register: leader_current_cluster
  changed_when: false
  check_mode: false
  when: leader_addresses | length > 0

# The servers of `leader setup` permit only the keys of their cluster.
- name: Refuse to rename the cluster
  ansible.builtin.assert:
    that: leader_current_cluster.stdout == leader_cluster
    fail_msg: Set leader_cluster to {{ leader_current_cluster.stdout }}, the name of this node's cluster.
    quiet: true
  when: leader_addresses | length > 0

# An upgrade must not begin to store output, so the role has no default of its own.
- name: Read whether the node logs the output of jobs
  ansible.builtin.command:
    argv: [grep, -oP, '^\s*log_output\s*=\s*\K(true|false)', /etc/leader/leader.toml]
  register: leader_current_log_output
  changed_when: false
  failed_when: false # the file or the key may be missing
  check_mode: false

- name: Compare the keys in the node's configuration with the role's
  vars:
    leader_list_keys: |
      { gsub(/["' \t\r]/, "") }
      /^\[/ { table = substr($0, 2, index($0, "]") - 2); if (table ~ /^elections\./) print table }
      /^[a-z_.]+=/ { sub(/=.*/, ""); print (table ? table "." : "") $0 }
  block:
    - name: List the node's keys
      ansible.builtin.command:
        argv: [awk, "{{ leader_list_keys }}", /etc/leader/leader.toml]
      register: leader_current_keys
      changed_when: false
      failed_when: false # a new node has no file
      check_mode: false

    - name: List the role's keys
      ansible.builtin.command:
        argv: [awk, "{{ leader_list_keys }}"]
        stdin: "{{ lookup('template', 'leader.toml.j2') }}"
      register: leader_new_keys
      changed_when: false
      check_mode: false
      no_log: true # an alert command may contain a secret

    - name: Refuse to remove settings that were made on the node
      ansible.builtin.assert:
        that: leader_remove_settings | bool or not leader_lost_keys
        fail_msg: >-
          The role would remove {{ leader_lost_keys | join(", ") }} from /etc/leader/leader.toml.
          Add them to the role's variables, or set leader_remove_settings to true.
        quiet: true
      vars:
        leader_lost_keys: "{{ leader_current_keys.stdout_lines | difference(leader_new_keys.stdout_lines) }}"

- name: Keep the password for the agent
  ansible.builtin.copy:
    content: "{{ leader_password }}"
    dest: /etc/leader/password
    owner: root
    group: leader
    mode: "0640"
  when: leader_password | length > 0 and not leader_addresses
  no_log: true
  notify: Reload leader

- name: Configure the agent
  ansible.builtin.template:
    src: leader.toml.j2
    dest: /etc/leader/leader.toml
    owner: root
    group: leader
    mode: "{{ '0640' if leader_on_trouble else '0644' }}" # an alert command may contain a secret
    validate: leader config check --config %s
  diff: "{{ ansible_diff_mode and not leader_on_trouble }}"
  notify: Reload leader

- name: Start the agent
  ansible.builtin.systemd_service:
    name: leader
    enabled: true
    state: started

- name: Apply what was changed
  ansible.builtin.meta: flush_handlers

- name: Install the crontabs
  ansible.builtin.copy:
    content: "{{ item.value | trim }}\n" # cron ignores a file without a final newline
    dest: /etc/cron.d/{{ item.key }}
    owner: root
    group: root
    mode: "0644"
  loop: "{{ leader_crontabs | dict2items }}"
  loop_control:
    label: "{{ item.key }}"

- name: See that some node leads
  ansible.builtin.command: leader wait --any --timeout 30s {{ item }}
  loop: "{{ leader_elections.keys() }}"
  changed_when: false
