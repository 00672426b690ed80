# Each task fails unless Ansible's `changed` is right.
- hosts: localhost
  gather_facts: false
  vars:
    image: 127.0.0.1:5000/web:1
    project: &project
      project_name: play
      definition:
        version: "3"
        services:
          web: {image: "{{ image }}", command: sleep 600, init: true, environment: {ROUND: "{{ item.round | default(1) }}"}}
  tasks:
    - community.docker.docker_image_build:
        {name: "{{ image }}", path: "{{ dir }}/image", args: {WORD: ansible}}
      loop: [{changes: true}, {changes: false}]
      register: result
      failed_when: &wrong result.failed | default(false) or result.changed != item.changes

    - name: Push the image, and keep another one under its name
      ansible.builtin.shell: docker push {{ image }} && docker tag starling-test:1 {{ image }}
    - community.docker.docker_compose_v2_pull: *project
      loop: [{changes: true}, {changes: false}]
      register: result
      failed_when: *wrong

    - community.docker.docker_compose_v2:
        <<: *project
        state: "{{ item.state }}"
      check_mode: "{{ item.check | default(false) }}"
      loop:
        - {state: present, check: true, changes: true}
        - {state: present, changes: true}
        - {state: present, changes: false}
        - {state: present, check: true, changes: false}
        - {state: present, round: 2, check: true, changes: true}
        - {state: restarted, check: true, changes: true}
        - {state: restarted, changes: true}
        - {state: stopped, check: true, changes: true}
        - {state: stopped, changes: true}
        - {state: stopped, changes: false}
        - {state: stopped, round: 2, changes: true}
        - {state: absent, check: true, changes: true}
        - {state: absent, changes: true}
        - {state: absent, changes: false}
        - {state: present, changes: true}
      register: result
      failed_when: *wrong

    - community.docker.docker_compose_v2_exec: {<<: *project, service: web, command: cat /word}
      register: result
      failed_when: result.stdout != "ansible"
    - community.docker.docker_compose_v2_run: {<<: *project, service: web, command: cat /word, cleanup: true}
      register: result
      failed_when: result.stdout != "ansible"

    - name: A failure has its reason
      community.docker.docker_compose_v2:
        project_name: broken
        definition: {services: {a: {build: {context: "{{ dir }}/image", target: nowhere}}}}
      register: result
      failed_when: "'nowhere' not in result.msg"
