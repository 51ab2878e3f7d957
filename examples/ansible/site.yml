---
# A playbook that makes each host of the group `nodes` a node of the cluster.
# Run in examples/ansible: ansible-playbook -i hosts.yml site.yml
- name: Set up the new machines together, since no node leads until most Redis servers run
  hosts: nodes
  become: true
  gather_facts: false
  tasks:
    - name: Check whether the machine is a node
      ansible.builtin.stat:
        path: /etc/leader/leader.toml
      register: leader_file_before

    - name: Set up the machine
      ansible.builtin.include_role:
        name: leader
      when: not leader_file_before.stat.exists

- name: Update the other nodes one at a time, so that a failure stops at the first
  hosts: nodes
  become: true
  gather_facts: false
  serial: 1
  tasks:
    - name: Update the node
      ansible.builtin.include_role:
        name: leader
      when: leader_file_before.stat.exists
