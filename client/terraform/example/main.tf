terraform {
  required_providers {
    provisionr = { source = "provisionr.internal/provisionr/provisionr" }
  }
}

# Uses the current context of the provisionr command.
provider "provisionr" {}

variable "size" {
  type    = number
  default = 2
}

resource "provisionr_network" "office" {
  name = "office"
  spec {
    cidr = "192.0.2.0/24"
  }
}

resource "provisionr_zone" "shop" {
  name = "shop"
  spec {
    domain = "shop.internal"
    ttl    = 60
  }
}

resource "provisionr_pool" "web" {
  name   = "web"
  labels = { env = "prod" }
  spec {
    size = var.size
    zone = provisionr_zone.shop.name
    os {
      distribution = "debian"
      release      = "12"
    }
    packages {
      name = "nginx"
    }
    files {
      path    = "/etc/motd"
      content = "Managed by OpenTofu\n"
    }
    firewall {
      rules {
        name  = "http"
        ports = ["80"]
        from  = [provisionr_network.office.spec.cidr]
      }
    }
  }
}

resource "provisionr_dns_record" "www" {
  zone  = provisionr_zone.shop.name
  name  = "www"
  cname = provisionr_pool.web.name
}

resource "provisionr_workflow" "reload" {
  name = "reload"
  spec {
    steps {
      name = "reload"
      machines {
        pool           = provisionr_pool.web.name
        non_disruptive = true
        steps {
          run = ["systemctl", "reload", "nginx"]
        }
      }
    }
  }
}

output "machines" {
  value = provisionr_pool.web.machines[*].fqdn
}
