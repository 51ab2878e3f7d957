---
# Checks all crontabs against the new configuration, and stops before either is installed if one has a critical finding.
# Run: main.yml includes it where leader_crontabs is set
#
# `validate:` would check one file at a time, under a temporary name. Only as cron.d/NAME does the doctor know
# that a file needs a user column, and whether cron accepts its name.
- name: Check the crontabs in a temporary directory
  check_mode: false
  diff: false
  block:
    - name: Create a directory that only root can read
      ansible.builtin.tempfile:
        state: directory
      register: leader_drafts
      changed_when: false

    - name: Create its cron.d
      ansible.builtin.file:
        path: "{{ leader_drafts.path }}/cron.d"
        state: directory
        mode: "0700"
      changed_when: false

    - name: Write the new configuration there
      ansible.builtin.template:
        src: leader.toml.j2
        dest: "{{ leader_drafts.path }}/leader.toml"
        mode: "0600"
      changed_when: false

    - name: Write the new crontabs there
      ansible.builtin.copy:
        content: "{{ item.value | trim }}\n"
        dest: "{{ leader_drafts.path }}/cron.d/{{ item.key }}"
        mode: "0644"
      loop: "{{ leader_crontabs | dict2items }}"
      loop_control:
        label: "{{ item.key }}"
      changed_when: false

    - name: Refuse crontabs with a critical finding
      ansible.builtin.command:
        argv: "{{ ['leader', 'doctor', '--offline', '--config', 'leader.toml', '--crontab'] + leader_draft_names }}"
        chdir: "{{ leader_drafts.path }}"
      vars:
        leader_draft_names: "{{ leader_crontabs | map('regex_replace', '^', 'cron.d/') | list }}"
      changed_when: false
  always:
    - name: Delete the directory
      ansible.builtin.file:
        path: "{{ leader_drafts.path }}"
        state: absent
      changed_when: false
      when: leader_drafts.path is defined
