# Gives a login of db.yaml a new password. For a password that pools present, see the built-in workflow renew-secret.
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: rotate-password}
spec:
  description: Change the password of a database login, and try it on both servers
  parameters:
    - {name: login, description: The database login}
    - {name: password, type: secret, description: Its new password}
    - {name: disconnect, type: boolean, default: false, description: End the sessions that used the old password}
  steps:
    - {name: roles, workflow: {name: db-roles}}
    - {name: confirm, approve: {message: "Change the password of {{ .Params.login }}?", notStarter: true}}
    - name: change
      machines:
        names: ['{{ output "roles.primary" }}']
        nonDisruptive: true
        steps:
          - script: |
              sql <<'END'
              \getenv login PARAM_login
              \getenv password PARAM_password
              SET log_min_error_statement = panic;
              ALTER ROLE :"login" PASSWORD :'password';
              END
    - name: try
      machines:
        pool: db
        nonDisruptive: true
        steps:
          - script: PGPASSWORD=$PARAM_password psql -AtXw -h localhost -U "$PARAM_login" -d postgres -c "SELECT 'signed in as ' || user"
            retries: 3
    - name: disconnect
      if: "{{ .Params.disconnect }}"
      machines:
        pool: db
        nonDisruptive: true
        steps:
          - script: echo "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE usename = :'login'" | sql -v login="$PARAM_login"
