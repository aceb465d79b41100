package azuretest

import (
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// ServeGuest handles a request from the named VM to the instance metadata service or to the wire server, Azure's endpoint for guest
// agents.
func (s *Server) ServeGuest(name string, w http.ResponseWriter, r *http.Request) {
	// Read the body before locking, so that a slow guest does not block other requests.
	body, err := io.ReadAll(io.LimitReader(r.Body, 1<<20))
	defer s.lock()()
	switch vm := s.vms.find(name); {
	case err != nil || vm == nil:
		w.WriteHeader(http.StatusGone)
	case strings.HasPrefix(r.URL.Path, "/metadata/"):
		s.serveMetadata(vm, w, r)
	default:
		s.serveWire(vm, w, r, body)
	}
}

type object = map[string]any

// serveMetadata implements the metadata service as documented in "Azure Instance Metadata Service" and "Scheduled Events for Linux
// VMs". Responses have the fields that cloud-init reads (sources/DataSourceAzure.py).
func (s *Server) serveMetadata(vm *VM, w http.ResponseWriter, r *http.Request) {
	hasMetadataHeader := strings.EqualFold(r.Header.Get("Metadata"), "true") // waagent sends True.
	if !hasMetadataHeader || r.Header.Get("X-Forwarded-For") != "" || r.URL.Query().Get("api-version") == "" {
		writeJSON(w, http.StatusBadRequest, object{"error": "A request needs the header Metadata and an api-version, and must not be forwarded."})
		return
	}
	g, os := s.guest(vm), vm.Properties.OSProfile
	compute := object{
		"name": g.Name, "vmId": g.UUID, "location": Region, "subscriptionId": Subscription, "resourceGroupName": Group,
		"publicKeys": os.LinuxConfiguration.SSH.PublicKeys,
		"osProfile":  object{"adminUsername": os.AdminUsername, "computerName": os.ComputerName, "disablePasswordAuthentication": "true"},
	}
	nic := object{"macAddress": fmt.Sprintf("%X", g.MAC), "ipv4": object{
		"ipAddress": []object{{"privateIpAddress": g.Address.Addr()}},
		"subnet":    []object{{"address": g.Address.Masked().Addr(), "prefix": strconv.Itoa(g.Address.Bits())}},
	}}
	switch path := strings.TrimSuffix(r.URL.Path, "/"); {
	case path == "/metadata/instance":
		writeJSON(w, http.StatusOK, object{"compute": compute, "network": object{"interface": []object{nic}}})
	case path == "/metadata/instance/compute":
		writeJSON(w, http.StatusOK, compute)
	case path == "/metadata/instance/compute/name" && r.URL.Query().Get("format") == "text":
		fmt.Fprint(w, g.Name)
	case path == "/metadata/scheduledevents":
		events := []object{}
		if !vm.evictedAt.IsZero() {
			events = append(events, object{
				"EventId": g.UUID, "EventType": "Preempt", "EventStatus": "Scheduled", "EventSource": "Platform",
				"ResourceType": "VirtualMachine", "Resources": []string{g.Name}, "NotBefore": vm.evictedAt.UTC().Format(http.TimeFormat),
			})
		}
		writeJSON(w, http.StatusOK, object{"DocumentIncarnation": len(events), "Events": events})
	default:
		http.NotFound(w, r)
	}
}

// The wire server's documents have the elements that waagent reads (common/protocol/wire.py and goal_state.py), without certificates
// and extensions.
const (
	wireVersions = `<Versions><Preferred><Version>2012-11-30</Version></Preferred><Supported><Version>2012-11-30</Version></Supported></Versions>`
	goalState    = `<GoalState><Incarnation>1</Incarnation><Container><ContainerId>%[1]s</ContainerId><RoleInstanceList><RoleInstance>
<InstanceId>%[2]s</InstanceId><Configuration><ConfigName>%[2]s.1.xml</ConfigName>
<HostingEnvironmentConfig>http://%[3]s/machine?comp=config&amp;type=hostingEnvironmentConfig</HostingEnvironmentConfig>
<SharedConfig>http://%[3]s/machine?comp=config&amp;type=sharedConfig</SharedConfig>
</Configuration></RoleInstance></RoleInstanceList></Container></GoalState>`
	roleConfig = `<Config><Deployment name="%[1]s"/><Incarnation instance="%[2]s"/><Role name="%[2]s"/></Config>`
)

// serveWire implements the wire server. A VM that is being created becomes provisioned when its guest reports Ready.
func (s *Server) serveWire(vm *VM, w http.ResponseWriter, r *http.Request, body []byte) {
	g := s.guest(vm)
	w.Header().Set("Content-Type", "text/xml; charset=utf-8")
	switch r.URL.Query().Get("comp") {
	case "versions":
		fmt.Fprint(w, wireVersions)
	case "goalstate":
		fmt.Fprintf(w, goalState, g.UUID, g.Name, r.Host)
	case "config":
		fmt.Fprintf(w, roleConfig, g.UUID, g.Name)
	case "health":
		var report struct {
			State string `xml:"Container>RoleInstanceList>Role>Health>State"`
		}
		if err := xml.Unmarshal(body, &report); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		vm.health = report.State
		if vm.health == "Ready" && vm.State == "Creating" {
			vm.State = "Succeeded"
		}
	case "roleProperties":
		w.WriteHeader(http.StatusAccepted)
	case "telemetrydata":
		w.WriteHeader(http.StatusOK)
	default:
		http.NotFound(w, r)
	}
}
