  backups: {paths: [/srv/data], repository: /srv/repository, secret: token}
