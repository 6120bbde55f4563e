# Scrapes "holdfast console" on this machine. For another machine, see docs/operate/on-call.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: holdfast-engine
    static_configs:
      - targets: ["127.0.0.1:7480"]
