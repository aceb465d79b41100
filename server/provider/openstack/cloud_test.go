package openstack

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// cloud is as much of an OpenStack cloud as machines with volumes need: what the control plane of the other tests lacks is Cinder. It
// answers in memory. States are those of the API references of Nova and Cinder; what takes time there, is done here once it has
// been looked at.
type cloud struct {
	mu      sync.Mutex
	mux     *http.ServeMux
	serial  int
	ports   map[string]map[string]any
	servers map[string]*cloudServer
	volumes map[string]*cloudVolume
	// skip calls, then fail so many.
	skip, fail int
	// volumeZones are Cinder's; Nova's are az1 and az2. Across says that Nova attaches volumes of another zone.
	volumeZones []string
	across      bool
	// owned says that the network is another project's: 1 that addresses cannot be chosen in it, 2 that subnets cannot either.
	owned int
	// floating are the project's floating IPs by address, groups its security groups.
	floating map[string]object
	groups   []object
	// images replaces the answer to a list of images.
	images func(visibility string) any
	// snapshots are the images that Nova has made, by ID.
	snapshots map[string]object
	// cuts counts the servers that were deleted while they ran.
	cuts int
	// lose is the method of the next call whose answer is lost.
	lose string
	// created is called with each volume that is made through Cinder.
	created func(cloudVolume)
}

type cloudServer struct {
	ID, Status, Task, Zone string
	Metadata               map[string]string
	port                   string
	image                  string
	devices, reboots       int
}

type cloudVolume struct {
	ID, Name, Status, Zone string
	Size                   int
	Metadata               map[string]string
	server, device         string
	ends                   bool
}

type object = map[string]any

// refused is the answer to what the services do not do.
type refused struct {
	status int
	why    string
	// kind is Neutron's.
	kind string
}

func newCloud() *cloud {
	c := &cloud{
		mux: http.NewServeMux(), ports: map[string]map[string]any{}, servers: map[string]*cloudServer{}, volumes: map[string]*cloudVolume{},
		volumeZones: []string{"az1", "az2"}, floating: map[string]object{}, snapshots: map[string]object{},
	}
	const compute, network, volume = "/compute/v2.1/", "/network/v2.0/", "/volume/v3/p/"
	c.on("POST /identity/v3/auth/tokens", 201, c.token)
	c.on("GET "+compute+"{$}", 200, func(*http.Request, object) any {
		return object{"version": object{"id": "v2.1", "status": "CURRENT", "version": "2.96", "min_version": "2.1"}}
	})
	c.on("GET /network/{$}", 200, func(*http.Request, object) any {
		return object{"versions": []object{{"id": "v2.0", "status": "CURRENT"}}}
	})
	c.on("GET /image/{$}", 200, func(*http.Request, object) any {
		return object{"versions": []object{{"id": "v2.9", "status": "CURRENT"}}}
	})
	c.on("GET /image/v2/images", 200, func(r *http.Request, _ object) any {
		if c.images != nil {
			return c.images(r.URL.Query().Get("visibility"))
		}
		return c.listImages()
	})
	c.on("GET /image/v2/images/{id}", 200, c.image)
	c.on("DELETE /image/v2/images/{id}", 204, c.image)
	c.on("GET /image/v2/images/hidden", 200, func(*http.Request, object) any {
		return object{"id": "hidden", "name": "debian-12", "status": "active", "os_hidden": true}
	})
	c.on("GET "+compute+"flavors/detail", 200, func(*http.Request, object) any {
		return object{"flavors": []object{{"id": "small", "name": "small", "vcpus": 1, "ram": 1024, "disk": 10}}}
	})
	c.on("GET "+compute+"os-availability-zone", 200, func(*http.Request, object) any { return zones("az1", "az2") })
	c.on("GET "+volume+"os-availability-zone", 200, func(*http.Request, object) any { return zones(c.volumeZones...) })
	c.on("GET "+network+"networks", 200, func(*http.Request, object) any {
		return object{"networks": []object{{"id": "net", "name": "net", "tags": []string{"env=prod"}, "project_id": map[bool]string{true: "other", false: "p"}[c.owned > 0]}}}
	})
	c.on("GET "+network+"subnets", 200, func(*http.Request, object) any {
		return object{"subnets": []object{{"id": "sub", "network_id": "net", "ip_version": 4, "cidr": "10.88.0.0/24", "gateway_ip": "10.88.0.1"}}}
	})
	c.on("GET "+network+"security-groups", 200, func(*http.Request, object) any { return object{"security_groups": c.groups} })
	c.on("GET "+network+"floatingips", 200, func(r *http.Request, _ object) any {
		all := []object{}
		for address, ip := range c.floating {
			if c.ports[ip["port_id"].(string)] == nil {
				ip["port_id"] = "" // it lets go of a port that is deleted
			}
			if wanted := r.URL.Query().Get("floating_ip_address"); wanted == "" || wanted == address {
				all = append(all, ip)
			}
		}
		return object{"floatingips": all}
	})
	c.on("PUT "+network+"floatingips/{id}", 200, func(r *http.Request, body object) any {
		ip := c.floating[r.PathValue("id")]
		maps.Copy(ip, body["floatingip"].(object))
		return object{"floatingip": ip}
	})
	c.on("PUT "+network+"ports/{id}/tags", 200, func(r *http.Request, body object) any {
		c.ports[r.PathValue("id")]["tags"] = body["tags"]
		return body
	})
	c.on("GET "+network+"ports", 200, func(*http.Request, object) any { return object{"ports": slices.Collect(maps.Values(c.ports))} })
	c.on("POST "+network+"ports", 201, func(_ *http.Request, body object) any {
		port := body["port"].(object)
		fixed, _ := port["fixed_ips"].([]any)
		chosen := port["mac_address"] != nil
		for _, ip := range fixed {
			chosen = chosen || ip.(object)["ip_address"] != nil || c.owned > 1
		}
		if c.owned > 0 && chosen {
			return refused{status: 403, why: "(rule:create_port and rule:create_port:mac_address) is disallowed by policy", kind: refusedByPolicy}
		}
		port["id"], port["device_id"] = c.id("port"), ""
		c.ports[port["id"].(string)] = port
		return object{"port": port}
	})
	c.on("GET "+network+"ports/{id}", 200, c.port)
	c.on("PUT "+network+"ports/{id}", 200, c.port)
	c.on("DELETE "+network+"ports/{id}", 204, func(r *http.Request, _ object) any { delete(c.ports, r.PathValue("id")); return nil })
	c.on("POST "+compute+"servers", 202, c.createServer)
	c.on("GET "+compute+"servers/detail", 200, c.listServers)
	c.on("GET "+compute+"servers/{id}", 200, c.getServer)
	c.on("DELETE "+compute+"servers/{id}", 204, func(r *http.Request, _ object) any {
		if s := c.servers[r.PathValue("id")]; s != nil {
			if s.Status == "ACTIVE" {
				c.cuts++
			}
			s.Task = "deleting"
			return nil
		}
		return refused{status: 404, why: "Instance could not be found."}
	})
	c.on("POST "+compute+"servers/{id}/action", 202, func(r *http.Request, body object) any {
		if wanted, ok := body["createImage"].(object); ok {
			return c.createImage(c.servers[r.PathValue("id")], wanted)
		}
		if _, ok := body["os-stop"]; ok {
			return c.servers[r.PathValue("id")].stop()
		}
		for action, from := range map[string]string{"os-start": "SHUTOFF", "unpause": "PAUSED", "resume": "SUSPENDED", "unshelve": "SHELVED"} {
			if _, ok := body[action]; ok {
				return c.servers[r.PathValue("id")].start(from)
			}
		}
		if reboot, _ := body["reboot"].(object); reboot["type"] != "HARD" {
			return refused{status: 400, why: "There is no such action."}
		}
		c.servers[r.PathValue("id")].reboots++
		c.servers[r.PathValue("id")].Status = "ACTIVE"
		return nil
	})
	c.on("POST "+compute+"servers/{id}/os-volume_attachments", 200, c.attach)
	c.on("GET "+volume+"volumes/detail", 200, func(*http.Request, object) any {
		all := []object{}
		for _, id := range slices.Sorted(maps.Keys(c.volumes)) {
			all = append(all, c.look(c.volumes[id]))
		}
		return object{"volumes": all}
	})
	c.on("POST "+volume+"volumes", 202, c.createVolume)
	for method, status := range map[string]int{"GET": 200, "PUT": 200, "DELETE": 202} {
		c.on(method+" "+volume+"volumes/{id}", status, c.volume)
	}
	c.on("POST "+volume+"volumes/{id}/action", 202, c.extend)
	return c
}

func (c *cloud) restarts(machineID string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.servers {
		if s.Metadata[keyMachine] == machineID {
			n += s.reboots
		}
	}
	return n
}

// stop follows "Stop Server (os-stop Action)": the answer comes while the guest still runs.
func (s *cloudServer) stop() any {
	if s.Status != "ACTIVE" || s.Task != "" {
		return refused{status: 409, why: "Cannot 'stop' instance while it is in this state"}
	}
	s.Task = "powering-off"
	return nil
}

// start is an action that Nova takes only in one status. The answer comes before the status changes.
func (s *cloudServer) start(from string) any {
	if !strings.HasPrefix(s.Status, from) || s.Task != "" {
		return refused{status: 409, why: "Cannot 'start' instance while it is in this state"}
	}
	s.Task = "powering-on"
	return nil
}

func (c *cloud) setStatus(machineID, status string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.servers {
		if s.Metadata[keyMachine] == machineID {
			s.Status = status
		}
	}
}

func (c *cloud) powerOff(_ *testing.T, _, machineID string) { c.setStatus(machineID, "SHUTOFF") }

func (c *cloud) powerCuts() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cuts
}

func (c *cloud) twin(_ *testing.T, _ string, of *provisionrv1.KeptDisk) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	twin := *c.volumes[of.GetId()]
	twin.ID = c.id("volume")
	c.volumes[twin.ID] = &twin
	return twin.ID
}

func zones(names ...string) object {
	var all []object
	for _, name := range names {
		all = append(all, object{"zoneName": name, "zoneState": object{"available": true}})
	}
	return object{"availabilityZoneInfo": all}
}

// on answers a call with a status and JSON, or as refused.
func (c *cloud) on(pattern string, status int, answer func(r *http.Request, body object) any) {
	c.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		var body object
		_ = json.NewDecoder(r.Body).Decode(&body) // most have none
		value := answer(r, body)
		if no, ok := value.(refused); ok {
			value = object{"fault": object{"code": no.status, "message": no.why, "type": no.kind}}
			w.WriteHeader(no.status)
		} else {
			w.WriteHeader(status)
		}
		if value != nil {
			_ = json.NewEncoder(w).Encode(value)
		}
	})
}

// RoundTrip answers in place of a connection.
func (c *cloud) RoundTrip(r *http.Request) (*http.Response, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	answer := func() *http.Response {
		response := w.Result()
		response.Request = r
		return response
	}
	switch {
	case c.fail > 0 && c.skip > 0:
		c.skip--
	case c.fail > 0:
		c.fail--
		w.WriteHeader(http.StatusInternalServerError)
		return answer(), nil
	}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	w.Header().Set("X-Subject-Token", "token")
	w.Header().Set("Content-Type", "application/json")
	c.mux.ServeHTTP(w, r)
	if r.Method == c.lose {
		c.lose = ""
		return nil, io.ErrUnexpectedEOF
	}
	return answer(), nil
}

func (c *cloud) id(kind string) string {
	c.serial++
	return fmt.Sprintf("%s-%04d", kind, c.serial)
}

func (c *cloud) token(*http.Request, object) any {
	var catalog []object
	for kind, path := range map[string]string{
		"compute": "compute/v2.1", "network": "network", "image": "image", "volumev3": "volume/v3/p", "load-balancer": "balancer",
	} {
		catalog = append(catalog, object{"type": kind, "name": kind, "endpoints": []object{
			{"interface": "public", "region": "one", "region_id": "one", "url": "http://cloud/" + path},
		}})
	}
	return object{"token": object{"project": object{"id": "p"}, "expires_at": time.Now().Add(time.Hour).UTC().Format("2006-01-02T15:04:05.000000Z"), "catalog": catalog}}
}

func (c *cloud) port(r *http.Request, body object) any {
	port := c.ports[r.PathValue("id")]
	if port == nil {
		return refused{status: 404, why: "Port could not be found."}
	}
	if changes, ok := body["port"].(object); ok {
		maps.Copy(port, changes)
	}
	return object{"port": port}
}

func (c *cloud) createServer(_ *http.Request, body object) any {
	wanted := body["server"].(object)
	if id, _ := wanted["imageRef"].(string); strings.HasPrefix(id, "image-") && c.snapshots[id]["status"] != "active" {
		return refused{status: 400, why: "Can not find requested image"}
	}
	s := &cloudServer{ID: c.id("server"), Status: "BUILD", Metadata: map[string]string{}, Zone: "az1", devices: 1}
	for key, value := range wanted["metadata"].(object) {
		s.Metadata[key] = value.(string)
	}
	if zone, _ := wanted["availability_zone"].(string); zone != "" {
		s.Zone = zone
	}
	s.image, _ = wanted["imageRef"].(string)
	s.port = wanted["networks"].([]any)[0].(object)["port"].(string)
	c.ports[s.port]["device_id"], c.ports[s.port]["device_owner"] = s.ID, "compute:"+s.Zone
	c.servers[s.ID] = s
	mapping, _ := wanted["block_device_mapping_v2"].([]any)
	for _, one := range mapping {
		if d := one.(object); d["destination_type"] == "volume" {
			v := &cloudVolume{ID: c.id("volume"), Status: "in-use", Zone: s.Zone, Size: int(d["volume_size"].(float64))}
			v.ends, _ = d["delete_on_termination"].(bool)
			if d["source_type"] == "blank" {
				v.Name = s.ID + "-blank-vol"
			} else {
				s.devices = 0
			}
			c.plug(s, v)
			c.volumes[v.ID] = v
		}
	}
	return object{"server": object{"id": s.ID}}
}

func (c *cloud) plug(s *cloudServer, v *cloudVolume) {
	v.server, v.device = s.ID, "/dev/vd"+string(rune('a'+s.devices))
	s.devices++
}

// server tells what there is of a server, and lets the next step of its life happen.
func (c *cloud) server(s *cloudServer) object {
	told := object{
		"id": s.ID, "status": s.Status, "OS-EXT-STS:task_state": s.Task, "OS-EXT-AZ:availability_zone": s.Zone, "metadata": s.Metadata, "image": "",
	}
	if s.image != "" {
		told["image"] = object{"id": s.image}
	}
	if s.Status != "BUILD" {
		told["OS-SRV-USG:launched_at"] = "2026-01-01T00:00:00.000000"
	}
	attached := []object{}
	for _, id := range slices.Sorted(maps.Keys(c.volumes)) {
		if v := c.volumes[id]; v.server == s.ID {
			attached = append(attached, object{"id": id, "delete_on_termination": v.ends})
		}
	}
	told["os-extended-volumes:volumes_attached"] = attached
	if s.Task == "powering-off" {
		s.Status, s.Task = "SHUTOFF", ""
	}
	if s.Task != "deleting" {
		if s.Status == "BUILD" || s.Task == "powering-on" {
			s.Status, s.Task = "ACTIVE", ""
		}
		return told
	}
	delete(c.servers, s.ID)
	if port := c.ports[s.port]; port != nil {
		port["device_id"], port["device_owner"] = "", ""
	}
	for id, v := range c.volumes {
		if v.server == s.ID {
			v.server, v.Status = "", "available"
			if v.ends {
				delete(c.volumes, id)
			}
		}
	}
	return told
}

func (c *cloud) listServers(*http.Request, object) any {
	all := []object{}
	for _, id := range slices.Sorted(maps.Keys(c.servers)) {
		all = append(all, c.server(c.servers[id]))
	}
	return object{"servers": all}
}

func (c *cloud) getServer(r *http.Request, _ object) any {
	if s := c.servers[r.PathValue("id")]; s != nil {
		return object{"server": c.server(s)}
	}
	return refused{status: 404, why: "Instance could not be found."}
}

// attach follows "Attach a volume to an instance": the volume is reserved when the answer comes.
func (c *cloud) attach(r *http.Request, body object) any {
	s, v := c.servers[r.PathValue("id")], c.volumes[body["volumeAttachment"].(object)["volumeId"].(string)]
	switch {
	case s == nil || v == nil:
		return refused{status: 404, why: "Instance or volume could not be found."}
	case s.Status == "BUILD" || s.Task != "":
		return refused{status: 409, why: "Cannot 'attach_volume' instance while it is in vm_state building"}
	case v.Status != "available":
		return refused{status: 400, why: "Invalid volume: volume status must be 'available'. Currently in '" + v.Status + "'"}
	case v.Zone != s.Zone && !c.across:
		return refused{status: 400, why: "Invalid volume: Instance and volume are not in the same availability_zone"}
	}
	v.Status = "reserved"
	c.plug(s, v)
	return object{"volumeAttachment": object{"id": v.ID, "volumeId": v.ID, "serverId": s.ID, "device": v.device}}
}

// look tells what there is of a volume, and lets what it is about to do happen.
func (c *cloud) look(v *cloudVolume) object {
	told := object{
		"id": v.ID, "name": v.Name, "status": v.Status, "size": v.Size, "availability_zone": v.Zone, "metadata": maps.Clone(v.Metadata), "attachments": []object{},
	}
	if v.Status == "in-use" || v.Status == "extending" && v.server != "" {
		told["attachments"] = []object{{"server_id": v.server, "volume_id": v.ID, "device": v.device}}
	}
	switch v.Status {
	case "creating", "extending":
		if v.Status = "available"; v.server != "" {
			v.Status = "in-use"
		}
	case "reserved":
		v.Status = "attaching"
	case "attaching":
		v.Status = "in-use"
	case "deleting":
		delete(c.volumes, v.ID)
	}
	return told
}

func (c *cloud) createVolume(_ *http.Request, body object) any {
	wanted := body["volume"].(object)
	v := &cloudVolume{ID: c.id("volume"), Status: "creating", Zone: c.volumeZones[0], Size: int(wanted["size"].(float64)), Metadata: map[string]string{}}
	v.Name, _ = wanted["name"].(string)
	if zone, _ := wanted["availability_zone"].(string); zone != "" {
		if v.Zone = zone; !slices.Contains(c.volumeZones, zone) {
			return refused{status: 400, why: "Invalid input received: Availability zone '" + zone + "' is invalid."}
		}
	}
	for key, value := range wanted["metadata"].(object) {
		v.Metadata[key] = value.(string)
	}
	c.volumes[v.ID] = v
	if c.created != nil {
		c.created(*v)
	}
	return object{"volume": object{"id": v.ID, "status": v.Status, "size": v.Size, "metadata": v.Metadata}}
}

func (c *cloud) volume(r *http.Request, body object) any {
	v := c.volumes[r.PathValue("id")]
	switch {
	case v == nil:
		return refused{status: 404, why: "Volume could not be found."}
	case r.Method == http.MethodDelete && v.Status != "available" && !strings.HasPrefix(v.Status, "error"):
		return refused{status: 400, why: "Invalid volume: Volume status must be available or error, but current status is: " + v.Status}
	case r.Method == http.MethodDelete:
		v.Status = "deleting"
		return nil
	case r.Method == http.MethodPut:
		v.Metadata = map[string]string{}
		for key, value := range body["volume"].(object)["metadata"].(object) {
			v.Metadata[key] = value.(string)
		}
	}
	return object{"volume": c.look(v)}
}

func (c *cloud) extend(r *http.Request, body object) any {
	v, to := c.volumes[r.PathValue("id")], int(body["os-extend"].(object)["new_size"].(float64))
	online := v.Status == "in-use" && r.Header.Get("OpenStack-API-Version") == "volume 3.42"
	if v.Status != "available" && !online || to <= v.Size {
		return refused{status: 400, why: "Invalid volume: it must be available and grow"}
	}
	v.Status, v.Size = "extending", to
	return nil
}

// provider returns a provider of this cloud.
func (c *cloud) provider(t *testing.T, cluster string) provider.Provider {
	t.Helper()
	p, err := New(Config{ClusterID: cluster, Spec: &provisionrv1.OpenstackProvider{}, CallsPerSecond: 1e5, HTTP: &http.Client{Transport: c}})
	if err != nil {
		t.Fatal(err)
	}
	p.poll = time.Millisecond
	p.getenv = func(name string) string {
		return map[string]string{
			"OS_AUTH_URL": "http://cloud/identity/v3", "OS_USERNAME": "u", "OS_PASSWORD": "p", "OS_PROJECT_NAME": "p",
			"OS_USER_DOMAIN_NAME": "Default", "OS_PROJECT_DOMAIN_NAME": "Default",
		}[name]
	}
	return p
}
