---
# A role that installs the package, configures a node, starts its agent, and checks for a leader.
# Run: site.yml applies it to the group `nodes`
- name: Bring the package
  ansible.builtin.copy:
    src: "{{ leader_package }}"
    dest: /var/cache/leader.deb
    mode: "0644"

- name: Install the package
  ansible.builtin.apt:
    deb: /var/cache/leader.deb

- name: Keep the password for the agent
  ansible.builtin.copy:
    content: "{{ leader_password }}"
    dest: /etc/leader/password
    owner: root
    group: leader
    mode: "0640"
  when: leader_password | length > 0
  no_log: true
  notify: Reload leader

- name: Configure the agent
  ansible.builtin.template:
    src: leader.toml.j2
    dest: /etc/leader/leader.toml
    owner: root
    group: root
    mode: "0644"
    validate: leader config check --config %s
  notify: Reload leader

- name: Start the agent
  ansible.builtin.systemd_service:
    name: leader
    enabled: true
    state: started

- name: Apply what was changed
  ansible.builtin.meta: flush_handlers

- name: See that some node leads
  ansible.builtin.command: leader wait --any --timeout 30s {{ item }}
  loop: "{{ leader_elections.keys() }}"
  changed_when: false
