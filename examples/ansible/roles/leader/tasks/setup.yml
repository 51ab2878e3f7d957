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

- name: Require the lease that `leader setup` writes
  ansible.builtin.assert:
    that: leader_lease == '5s' and leader_generation | int == 1
    fail_msg: Create the cluster without leader_lease and leader_generation, then run `leader quorum --lease`.
    quiet: true
  when: leader_is_new_cluster

- name: Create the cluster
  ansible.builtin.command:
    argv: "{{ ['leader', 'setup', '--cluster', leader_cluster] + leader_addresses }}"
  changed_when: true
  when: leader_is_new_cluster and inventory_hostname == leader_source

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
