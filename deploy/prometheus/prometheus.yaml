# Scrapes the client port of each member of a cluster with an access policy.
# Replace the targets, and see docs/operate/monitoring.md for the credentials.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: holdfast
    static_configs:
      - targets: ["10.0.0.1:7433", "10.0.0.2:7433", "10.0.0.3:7433"]
    # Remove scheme and tls_config for a server without TLS.
    scheme: https
    tls_config:
      ca_file: holdfast/ca.pem
      cert_file: holdfast/cert.pem
      key_file: holdfast/key.pem
    # Under an access policy, the token's identity needs the right to read the locks "*".
    # Otherwise the scrape succeeds without the metrics about identities, and the alerts
    # HoldfastQuotaAlmostReached and HoldfastClientCertificateExpiring never fire.
    # If the cluster has no policy, use prometheus-no-policy.yaml instead.
    authorization:
      credentials_file: holdfast/token
