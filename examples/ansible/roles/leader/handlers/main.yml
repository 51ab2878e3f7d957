---
# Reloads the agent after a configuration change; it keeps leading.
# Run: site.yml does so
- name: Reload leader
  ansible.builtin.systemd_service:
    name: leader
    state: reloaded
