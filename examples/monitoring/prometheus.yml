# Scrapes the servers, and the machines through them. Needs the files token and ca.pem beside it: see docs/how-to/servers/monitoring.md.
global:
  scrape_interval: 30s
  evaluation_interval: 30s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: provisionr-servers
    scheme: https
    authorization: &token {type: Bearer, credentials_file: token}
    tls_config: &ca {ca_file: ca.pem}
    http_sd_configs:
      - url: https://127.0.0.1:7443/prometheus/servers
        refresh_interval: 30s
        authorization: *token
        tls_config: *ca

  - job_name: provisionr-machines
    scheme: https
    authorization: *token
    tls_config: *ca
    http_sd_configs:
      - url: https://127.0.0.1:7443/prometheus/machines
        refresh_interval: 30s
        authorization: *token
        tls_config: *ca
