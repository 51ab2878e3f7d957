---
# Joins the cluster with `leader setup`, or creates it if no machine of the group is a node yet.
# Run: main.yml includes it where leader_addresses is set and no agent runs
- name: Look for nodes
  ansible.builtin.stat:
    path: /etc/leader/leader.toml
  delegate_to: "{{ item }}"
  loop: "{{ groups[leader_group] }}"
  ignore_unreachable: true
  register: leader_files

- name: Choose the machine that has the secrets, or that creates them
  ansible.builtin.set_fact:
    leader_source: "{{ (leader_nodes + ansible_play_batch) | first }}"
    leader_is_new_cluster: "{{ not leader_nodes }}"
    leader_is_node: "{{ inventory_hostname in leader_nodes }}"
  vars:
    leader_nodes: >-
      {{ leader_files.results | selectattr('stat', 'defined') | selectattr('stat.exists') | map(attribute='item') | list }}

# An unreachable machine may be a node, and a second cluster would run every job again.
- name: Refuse to create a cluster while a machine is unreachable
  ansible.builtin.assert:
    that: not leader_unreachable
    fail_msg: "Cannot tell whether the cluster exists, because these machines are unreachable: {{ leader_unreachable | join(', ') }}."
    quiet: true
  vars:
    leader_unreachable: "{{ leader_files.results | rejectattr('stat', 'defined') | map(attribute='item') | list }}"
  when: leader_is_new_cluster

- name: Require the first generation
  ansible.builtin.assert:
    that: leader_generation | int == 1
    fail_msg: Create the cluster without leader_generation.
    quiet: true
  when: leader_is_new_cluster

- name: Refuse an invalid lease before the cluster exists
  ansible.builtin.command: leader config show
  environment:
    LEADER_CLUSTER: "{{ leader_cluster }}"
    LEADER_QUORUM: redis://127.0.0.1 # required, but not contacted
    LEADER_LEASE: "{{ leader_lease }}"
  changed_when: false
  when: leader_is_new_cluster and leader_lease != '5s'

- name: Create the cluster
  ansible.builtin.command:
    argv: "{{ ['leader', 'setup', '--cluster', leader_cluster] + leader_addresses }}"
  changed_when: true
  when: leader_is_new_cluster and inventory_hostname == leader_source

# `leader quorum --lease` would need a majority, and would raise the generation. But no other node has joined
# yet, and a stopped server forgets the old lease. So it is safe to edit the file.
- name: Replace the lease that `leader setup` has written
  when: leader_is_new_cluster and inventory_hostname == leader_source and leader_lease != '5s'
  block:
    - name: Stop the agent and its server
      ansible.builtin.systemd_service:
        name: "{{ item }}"
        state: stopped
      loop: [leader, leader-redis]

    - name: Write the lease
      ansible.builtin.lineinfile:
        path: /etc/leader/leader.toml
        regexp: ^lease =
        line: lease = {{ leader_lease | to_json }}

    - name: Start them again
      ansible.builtin.command: leader setup
      changed_when: true

- name: Start the services of a stopped or half-configured node
  ansible.builtin.command: leader setup
  changed_when: true
  when: leader_is_node

- name: Join the cluster
  when: not leader_is_node and inventory_hostname != leader_source
  block:
    - name: Get the join token
      ansible.builtin.command: leader setup --token
      delegate_to: "{{ leader_source }}"
      register: leader_token
      changed_when: false
      failed_when: false
      no_log: true

    - name: Join with the token
      ansible.builtin.command:
        cmd: leader setup --join
        stdin: "{{ leader_token.stdout }}"
      register: leader_join
      changed_when: true
      failed_when: false
      no_log: true

    # no_log hides the errors too. Those of `leader setup` never contain the token.
    - name: Report a failed join
      ansible.builtin.assert:
        that: leader_join.rc == 0
        fail_msg: "{{ leader_token.stderr or leader_join.stderr }}"
        quiet: true
