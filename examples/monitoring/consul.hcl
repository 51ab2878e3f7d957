# Keeps only the leader in Consul's DNS, as app.service.consul. Put this node's `[api] listen` into the URL.
# Run: cp examples/monitoring/consul.hcl /etc/consul.d/app.hcl && consul reload
#
# A script check with `leader is-leader` would keep the followers there: Consul takes exit code 1 for a warning.
service {
  name = "app"
  port = 80
  check {
    http     = "http://10.0.0.11:8009/leader"
    interval = "1s"
    timeout  = "1s"
  }
}
