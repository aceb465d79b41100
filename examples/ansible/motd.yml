# ansible-playbook -i examples/ansible/inventory examples/ansible/motd.yml
- name: Greet users of the web servers
  hosts: pool_web
  become: true
  gather_facts: false
  tasks:
    - name: Write the message of the day
      ansible.builtin.copy:
        dest: /etc/motd
        content: "Machine {{ provisionr_index }} of pool {{ provisionr_pool }}\n"
        mode: "0644"
