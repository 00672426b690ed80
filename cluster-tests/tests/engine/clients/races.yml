# ansible.rs runs several of these at once, under load. Each task fails if output or an exit code is lost.
- hosts: localhost
  gather_facts: false
  tasks:
    - community.docker.docker_container: {name: "box{{ play }}", image: "starling-test:1", command: [sleep, "1000000"], pull: never}
    - community.docker.docker_container_exec: {container: "box{{ play }}", argv: [sh, -c, "echo hello {{ item }}; exit {{ item % 2 * 3 }}"]}
      loop: "{{ range(runs | int) | list }}"
      register: result
      failed_when: result.stdout != "hello " ~ item or result.rc != item % 2 * 3
    - community.docker.docker_container:
        {name: "job{{ play }}-{{ item }}", image: "starling-test:1", command: [sh, -c, "exit {{ item % 2 * 3 }}"], pull: never, detach: false, auto_remove: true}
      loop: "{{ range(runs | int) | list }}"
      register: result
      failed_when: result.status != item % 2 * 3
