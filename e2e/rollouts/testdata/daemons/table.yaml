# The rows of TestDaemons. The type daemon in daemons_test.go explains the fields. No daemon connects to another host.

- name: nats
  type: simple
  packages: [nats-server]
  unit: nats-server.service
  path: /etc/nats-server.conf
  config: |
    port: 8000
    max_payload: {{ .Vars.mark }}
  typo: "mistyped: 1"
  says: unknown field
  confirm: bash -c 'head -1 </dev/tcp/127.0.0.1/8000' | grep -q {{ .Vars.mark }}

- name: h2o
  type: simple
  packages: [h2o]
  unit: h2o.service
  path: /etc/h2o/h2o.conf
  config: |
    server-name: "{{ .Vars.mark }}"
    user: debian-h2o
    listen: 8000
    hosts: {default: {paths: {/: {file.dir: /srv}}}}
  typo: "mistyped: 1"
  says: unknown command
  request: &get "GET / HTTP/1.0\r\n\r\n"
  confirm: curl -si --noproxy '*' http://127.0.0.1:8000/ | grep -q {{ .Vars.mark }}

- name: dicod
  type: simple
  packages: [dicod]
  unit: dicod.service
  path: /etc/dicod.conf
  config: |
    listen "0.0.0.0:8000";
    pidfile /run/dicod.pid;
    initial-banner-text "{{ .Vars.mark }}";
  typo: mistyped 1;
  says: keyword
  request: "QUIT\r\n"
  confirm: bash -c 'head -1 </dev/tcp/127.0.0.1/8000' | grep -q {{ .Vars.mark }}
  reopens: true

- name: gdnsd
  type: notify
  sample: true
  packages: [gdnsd]
  unit: gdnsd.service
  path: /etc/gdnsd/config
  config: |
    options => { dns_port => 8000, chaos_response => "{{ .Vars.mark }}" }
  typo: mistyped => 1
  says: mistyped
  request: "\0\x11\0\x01\0\0\0\x01\0\0\0\0\0\0\0\0\x10\0\x03" # . CH TXT
  confirm: test -n "$NEW_PIDS"

- name: nghttpx
  type: notify
  packages: [nghttp2-proxy]
  unit: nghttpx.service
  path: /etc/nghttpx/nghttpx.conf
  config: |
    frontend=*,8000;no-tls;healthmon
    server-name={{ .Vars.mark }}
  typo: mistyped=1
  says: Unknown option
  request: "GET / HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n"
  confirm: test -n "$NEW_PIDS"

- name: munin
  type: notify
  cannotReload: true
  packages: [munin-node]
  unit: munin-node.service
  path: /etc/munin/munin-node.conf
  config: |
    port 8000
    host 0.0.0.0
    allow ^.*$
    ignore_file .
    log_level 1
    host_name {{ .Vars.mark }}
  typo: mistyped
  says: not well formed
  request: "quit\n"

- name: ngircd
  type: forking
  packages: [ngircd]
  unit: ngircd.service
  path: /etc/ngircd/ngircd.conf
  config: |
    [Limits]
    MaxConnectionsIP = 0
    MaxPenaltyTime = 0
    [Options]
    DNS = no
    Ident = no
    PAM = no
    [Global]
    Name = irc.test
    Ports = 8000
    HelpFile = /dev/null
    MotdPhrase = {{ .Vars.mark }}
  typo: Name = mistyped
  says: server name
  request: "NICK client\r\nUSER client 0 * client\r\nQUIT\r\n"
  validate: ngircd --configtest # a reload takes a file with which it cannot start
  reopens: true

- name: proftpd
  type: forking
  packages: [proftpd-core]
  unit: proftpd.service
  path: /etc/proftpd/proftpd.conf
  config: |
    Port 8000
    User proftpd
    Group nogroup
    DefaultServer on
    UseIPv6 off
    UseReverseDNS off
    ServerIdent on "{{ .Vars.mark }}"
  typo: Mistyped 1
  says: unknown configuration directive
  validate: proftpd --configtest
  confirm: bash -c 'head -1 </dev/tcp/127.0.0.1/8000' | grep -q {{ .Vars.mark }}

- name: openvpn
  type: wrapper
  cannotReload: true
  packages: [openvpn]
  unit: openvpn.service
  part: openvpn@test.service
  path: /etc/openvpn/test.conf
  config: |
    dev null
    local 127.0.0.1
    management 0.0.0.0 8000
    mute {{ .Vars.mark }}
  typo: mistyped 1
  says: Unrecognized option
  request: "mute\n"

- name: stunnel
  type: wrapper
  cannotReload: true
  packages: [stunnel4]
  unit: stunnel.target
  part: stunnel@test.service
  files:
    - {path: /etc/stunnel/psk, content: "test:only-for-a-tunnel-to-itself\n", mode: "0600"}
    - {path: /etc/systemd/system/stunnel.target.wants/stunnel@test.service, link: /lib/systemd/system/stunnel@.service}
  services: [{name: stunnel4, state: stopped}]
  path: /etc/stunnel/test.conf
  config: |
    foreground = yes
    debug = crit
    PSKsecrets = /etc/stunnel/psk
    [in]
    client = yes
    accept = 0.0.0.0:8000
    connect = 127.0.0.1:8001
    [out]
    accept = 127.0.0.1:8001
    exec = /bin/echo
    execArgs = echo {{ .Vars.mark }}
  typo: mistyped = 1
  says: option name is not valid

- name: beanstalkd
  type: socket
  cannotReload: true
  packages: [beanstalkd]
  unit: beanstalkd.service
  services: [{name: beanstalkd.socket, override: &listen "[Socket]\nListenStream=\nListenStream=0.0.0.0:8000\n"}]
  path: /etc/default/beanstalkd
  config: |
    BEANSTALKD_LISTEN_ADDR=127.0.0.1
    BEANSTALKD_LISTEN_PORT=11300
    BEANSTALKD_EXTRA=-z {{ .Vars.mark }}
  typo: BEANSTALKD_EXTRA=-z mistyped
  says: invalid size
  request: "stats\r\n"

- name: dovecot
  type: socket
  packages: [dovecot-imapd]
  unit: dovecot.service
  services: [{name: dovecot.socket, override: *listen}]
  path: /etc/dovecot/dovecot.conf
  config: |
    protocols = imap
    listen = *
    ssl = no
    info_log_path = /dev/null
    login_greeting = {{ .Vars.mark }}
    shutdown_clients = no
    passdb {
      driver = pam
    }
    service imap-login {
      service_count = 0
      inet_listener imap {
        port = 8000
      }
    }
  typo: mistyped = 1
  says: Unknown setting
  confirm: bash -c 'head -1 </dev/tcp/127.0.0.1/8000' | grep -q {{ .Vars.mark }}

- name: dictd
  type: SysV
  packages: [dictd]
  unit: dictd.service
  path: /etc/dictd/dictd.conf
  config: |
    global { port 8000 }
    database_virtual {{ .Vars.mark }}-words { database_list "" name "empty" }
  typo: mistyped
  says: syntax error
  request: "SHOW DB\r\nQUIT\r\n"
  validate: echo QUIT | dictd --inetd

- name: monit
  type: SysV
  packages: [monit]
  unit: monit.service
  path: /etc/monit/monitrc
  config: |
    set daemon 120
    set log syslog
    set httpd port 8000 allow test:test read-only
    check system host-{{ .Vars.mark }}
  typo: mistyped
  says: syntax error
  request: "GET /_status?format=xml HTTP/1.0\r\nAuthorization: Basic dGVzdDp0ZXN0\r\n\r\n"
  validate: monit -t
  confirm: monit summary | grep -q {{ .Vars.mark }}
  reopens: true

- name: minihttpd
  type: SysV
  cannotReload: true
  packages: [mini-httpd]
  unit: mini-httpd.service
  path: /etc/mini-httpd.conf
  config: |
    port=8000
    dir=/srv
    pidfile=/run/mini_httpd.pid
    host=0.0.0.0
    p3p={{ .Vars.mark }}
  typo: mistyped=1
  says: unknown config option
  request: *get
