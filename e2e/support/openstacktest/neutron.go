package openstacktest

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
)

func (c *Cloud) serveNeutron() {
	c.Answers("/network/{$}", Object{"versions": []Object{{"id": "v2.0", "status": "CURRENT"}}})
	c.On("GET "+neutronPath+"networks", 200, func(*http.Request, Object) any {
		owner := "p"
		if c.Foreign > 0 {
			owner = "other"
		}
		return Object{"networks": []Object{{"id": "net", "name": c.NetworkName, "tags": []string{"env=prod"}, "project_id": owner}}}
	})
	c.On("GET "+neutronPath+"subnets", 200, func(*http.Request, Object) any {
		return Object{"subnets": []Object{{"id": "sub", "network_id": "net", "ip_version": 4, "cidr": c.Subnet, "gateway_ip": c.Gateway()}}}
	})
	c.On("GET "+neutronPath+"floatingips", 200, func(r *http.Request, _ Object) any {
		all := []Object{}
		for address, ip := range c.FloatingIPs {
			if c.Ports[ip["port_id"].(string)] == nil {
				ip["port_id"] = "" // deleting a port disassociates its floating IP
			}
			if wanted := r.URL.Query().Get("floating_ip_address"); wanted == "" || wanted == address {
				all = append(all, ip)
			}
		}
		return Object{"floatingips": all}
	})
	c.On("PUT "+neutronPath+"floatingips/{id}", 200, func(r *http.Request, body Object) any {
		ip := c.FloatingIPs[r.PathValue("id")]
		maps.Copy(ip, body["floatingip"].(Object))
		return Object{"floatingip": ip}
	})
	c.On("PUT "+neutronPath+"ports/{id}/tags", 200, func(r *http.Request, body Object) any {
		c.Ports[r.PathValue("id")]["tags"] = body["tags"]
		return body
	})
	c.On("GET "+neutronPath+"ports", 200, c.listPorts)
	c.On("POST "+neutronPath+"ports", 201, c.createPort)
	c.On("GET "+neutronPath+"ports/{id}", 200, c.servePort)
	c.On("PUT "+neutronPath+"ports/{id}", 200, c.servePort)
	c.On("DELETE "+neutronPath+"ports/{id}", 204, func(r *http.Request, _ Object) any { delete(c.Ports, r.PathValue("id")); return nil })
}

// Gateway returns the address of the subnet's gateway.
func (c *Cloud) Gateway() netip.Addr { return c.Subnet.Addr().Next() }

// AddRouter connects the network to a router with the given external_gateway_info.
func (c *Cloud) AddRouter(external Object) {
	c.Ports["gw"] = Object{
		"id": "gw", "device_id": "r", "device_owner": "network:router_interface", "fixed_ips": []Object{{"ip_address": c.Gateway()}},
	}
	c.Answers(neutronPath+"routers/r", Object{"router": Object{"id": "r", "name": "edge", "external_gateway_info": external}})
}

func (c *Cloud) listPorts(r *http.Request, _ Object) any {
	all, group := []Object{}, r.URL.Query().Get("security_groups")
	for _, port := range c.Ports {
		if groups, _ := port["security_groups"].([]any); group == "" || slices.Contains(groups, any(group)) {
			all = append(all, port)
		}
	}
	return Object{"ports": all}
}

// createPort creates a port, and assigns an IP and a MAC address unless the request specifies them.
func (c *Cloud) createPort(_ *http.Request, body Object) any {
	port, ip := body["port"].(Object), Object{}
	if fixed, _ := port["fixed_ips"].([]any); len(fixed) > 0 {
		ip = fixed[0].(Object)
	}
	choosesAddress := port["mac_address"] != nil || ip["ip_address"] != nil
	// In another project's network, policy restricts what a client may choose.
	addressDenied := c.Foreign > 0 && choosesAddress
	subnetDenied := c.Foreign > 1 && ip["subnet_id"] != nil
	if addressDenied || subnetDenied {
		const message = "(rule:create_port and rule:create_port:mac_address) is disallowed by policy"
		return Refusal{Status: 403, Message: message, Type: "PolicyNotAuthorized"}
	}
	port["id"], port["device_id"], port["fixed_ips"] = c.NewID("port"), "", []Object{ip}
	if ip["ip_address"] == nil {
		// The address after the gateway's is the DHCP server's.
		c.leased = cmp.Or(c.leased, c.Gateway().Next()).Next()
		ip["ip_address"] = c.leased.String()
	}
	if port["mac_address"] == nil {
		port["mac_address"] = fmt.Sprintf("fa:16:3e:00:%02x:%02x", byte(c.serial>>8), byte(c.serial))
	}
	c.Ports[port["id"].(string)] = port
	return Object{"port": port}
}

func (c *Cloud) servePort(r *http.Request, body Object) any {
	port := c.Ports[r.PathValue("id")]
	if port == nil {
		return Refusal{Status: 404, Message: "Port could not be found."}
	}
	if changes, ok := body["port"].(Object); ok {
		maps.Copy(port, changes)
	}
	return Object{"port": port}
}
