package azuretest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"
)

// Balancer is a load balancer with the backend pool "pool", which the rules "http" and "https" use.
type Balancer struct {
	Pool armnetwork.BackendAddressPoolPropertiesFormat
	// Unprobed makes the rules have no health probe.
	Unprobed bool
	// Reasons contains the results of health probes, such as Up_Probe_Success. A key is RULE/ENTRY, where ENTRY is the name of a
	// backend address. An address without a key has no result yet.
	Reasons map[string]string

	version int
}

// ChangeBalancer calls change with the named load balancer, creating it first if necessary. The backend pool gets a new ETag.
func (s *Server) ChangeBalancer(name string, change func(*Balancer)) {
	defer s.lock()()
	b := s.balancers.find(name)
	if b == nil {
		b = &Balancer{Reasons: map[string]string{}}
		b.Pool.ProvisioningState = new(succeeded)
		for _, rule := range []string{"http", "https"} {
			id := idOf("Microsoft.Network/loadBalancers", name+"/loadBalancingRules/"+rule)
			b.Pool.LoadBalancingRules = append(b.Pool.LoadBalancingRules, &armnetwork.SubResource{ID: id})
		}
		s.balancers.put(name, b, time.Time{})
	}
	b.version++
	change(b)
}

func (b *Balancer) etag() string { return fmt.Sprintf(`W/"%d"`, b.version) }

func (c *call) serveBalancer() error {
	b := c.balancers.find(c.name)
	if b == nil {
		return newAPIError(http.StatusNotFound, "ResourceNotFound", "The resource %s was not found.", c.name)
	}
	switch c.r.Method + " " + c.rest {
	case "PUT backendAddressPools/pool":
		if err := c.putPool(b); err != nil {
			return err
		}
		fallthrough
	case "GET backendAddressPools/pool":
		writeJSON(c.w, http.StatusOK, armnetwork.BackendAddressPool{Name: new("pool"), Etag: new(b.etag()), Properties: &b.Pool})
	case "GET loadBalancingRules/http", "GET loadBalancingRules/https":
		var rule armnetwork.LoadBalancingRulePropertiesFormat
		if !b.Unprobed {
			rule.Probe = &armnetwork.SubResource{ID: idOf("Microsoft.Network/loadBalancers", c.name+"/probes/probe")}
		}
		writeJSON(c.w, http.StatusOK, armnetwork.LoadBalancingRule{Properties: &rule})
	case "POST loadBalancingRules/http/health", "POST loadBalancingRules/https/health":
		// The client fetches the result from a second URL, at subscription scope (Azure documentation, "Manage Azure Load Balancer
		// health status").
		resultPath := "/subscriptions/" + Subscription + "/providers/Microsoft.Network/locations/" + Region + "/operationResults/"
		resultPath += strconv.Itoa(len(c.readOnly))
		c.readOnly[strings.ToLower(resultPath)] = b.health(strings.Split(c.rest, "/")[1])
		c.w.Header().Set("Location", c.absoluteURL(resultPath+"?"+c.r.URL.RawQuery))
		c.w.WriteHeader(http.StatusAccepted)
	default:
		return newAPIError(http.StatusNotFound, "NotFound", "%s was not found.", c.rest)
	}
	return nil
}

func (b *Balancer) health(rule string) (all armnetwork.LoadBalancerHealthPerRule) {
	for _, entry := range b.Pool.LoadBalancerBackendAddresses {
		if reason := b.Reasons[rule+"/"+*entry.Name]; reason != "" {
			state, _, _ := strings.Cut(reason, "_")
			result := armnetwork.LoadBalancerHealthPerRulePerBackendAddress{IPAddress: entry.Properties.IPAddress, State: &state, Reason: &reason}
			all.LoadBalancerBackendAddresses = append(all.LoadBalancerBackendAddresses, &result)
		}
	}
	return all
}

// putPool replaces all writable properties of the balancer's backend pool with those in the request.
func (c *call) putPool(b *Balancer) error {
	var pool armnetwork.BackendAddressPool
	if err := json.NewDecoder(c.r.Body).Decode(&pool); err != nil {
		return err
	}
	if wanted := c.r.Header.Get("If-Match"); wanted != "" && wanted != b.etag() {
		return newAPIError(http.StatusPreconditionFailed, "PreconditionFailed", "Precondition failed.")
	}
	if *b.Pool.ProvisioningState == updating {
		return newAPIError(http.StatusConflict, "AnotherOperationInProgress", "Another operation on this resource is in progress.")
	}
	wanted, seen := deref(pool.Properties), map[string]bool{}
	for _, entry := range wanted.LoadBalancerBackendAddresses {
		name, address, network := deref(entry.Name), deref(deref(entry.Properties).IPAddress), deref(entry.Properties).VirtualNetwork
		if _, err := netip.ParseAddr(address); err != nil || name == "" || seen[name] || seen[address] {
			return errors.New("each entry needs a name and an address of its own")
		}
		seen[name], seen[address] = true, true
		if (network == nil) == (wanted.VirtualNetwork == nil) {
			return errors.New("either the pool or each entry must name the virtual network")
		}
		id := cmp.Or(network, wanted.VirtualNetwork).ID
		if err := checkReference(c, &c.networks, id, "Microsoft.Network/virtualNetworks/joinLoadBalancer/action"); err != nil {
			return err
		}
	}
	wanted.LoadBalancingRules, wanted.ProvisioningState = b.Pool.LoadBalancingRules, new(updating)
	b.Pool = wanted
	b.version++
	c.finishLater(func() { b.Pool.ProvisioningState = new(succeeded) })
	return nil
}
