package openstacktest

import (
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// A Server is a virtual machine in the fake of Nova.
type Server struct {
	ID, Name, Status, Task, Zone string
	Metadata                     map[string]string
	// Port and Image are IDs. A server that boots from a volume has no image.
	Port, Image string
	UserData    []byte
	ConfigDrive bool
	// Reboots and Starts count the requests that Nova has accepted.
	Reboots, Starts int
	devices         int
}

func (c *Cloud) serveNova() {
	c.Answers(novaPath+"{$}", Object{"version": Object{"id": "v2.1", "status": "CURRENT", "version": "2.96", "min_version": "2.1"}})
	c.Answers(novaPath+"flavors/detail", Object{"flavors": []Object{{"id": "small", "name": "small", "vcpus": 1, "ram": 1024, "disk": RootGiB}}})
	c.Answers(novaPath+"os-availability-zone", zones("az1", "az2"))
	c.On("POST "+novaPath+"servers", 202, c.createServer)
	c.On("GET "+novaPath+"servers/detail", 200, c.listServers)
	c.On("GET "+novaPath+"servers/{id}", 200, c.getServer)
	c.On("DELETE "+novaPath+"servers/{id}", 204, func(r *http.Request, _ Object) any {
		if s := c.Servers[r.PathValue("id")]; s != nil {
			if s.Status == "ACTIVE" {
				c.powerCuts++
			}
			s.Task = "deleting"
			return nil
		}
		return Refusal{Status: 404, Message: "Instance could not be found."}
	})
	c.On("POST "+novaPath+"servers/{id}/action", 202, c.action)
	c.On("POST "+novaPath+"servers/{id}/os-volume_attachments", 200, c.attach)
}

func (c *Cloud) action(r *http.Request, body Object) any {
	s := c.Servers[r.PathValue("id")]
	if s == nil {
		return Refusal{Status: 404, Message: "Instance could not be found."}
	}
	if wanted, ok := body["createImage"].(Object); ok {
		return c.createImage(s, wanted)
	}
	if _, ok := body["os-stop"]; ok {
		return s.stop()
	}
	for action, from := range map[string]string{"os-start": "SHUTOFF", "unpause": "PAUSED", "resume": "SUSPENDED", "unshelve": "SHELVED"} {
		if _, ok := body[action]; ok {
			return s.start(from)
		}
	}
	if reboot, _ := body["reboot"].(Object); reboot["type"] != "HARD" {
		return Refusal{Status: 400, Message: "There is no such action."}
	}
	s.Reboots++
	s.Status = "ACTIVE"
	return nil
}

// stop begins to power the server off. Nova responds while the guest is still running (API reference, "Stop Server (os-stop Action)").
func (s *Server) stop() any {
	if s.Status != "ACTIVE" || s.Task != "" {
		return Refusal{Status: 409, Message: "Cannot 'stop' instance while it is in this state"}
	}
	s.Task = "powering-off"
	return nil
}

// start begins to power the server on, if its status begins with from. Nova responds before the status changes.
func (s *Server) start(from string) any {
	if !strings.HasPrefix(s.Status, from) || s.Task != "" {
		return Refusal{Status: 409, Message: "Cannot 'start' instance while it is in this state"}
	}
	s.Task = "powering-on"
	s.Starts++
	return nil
}

func (c *Cloud) createServer(_ *http.Request, body Object) any {
	wanted := body["server"].(Object)
	if id, _ := wanted["imageRef"].(string); strings.HasPrefix(id, "image-") && c.snapshots[id]["status"] != "active" {
		return Refusal{Status: 400, Message: "Can not find requested image"}
	}
	s := &Server{ID: c.newUUID(), Status: "BUILD", Metadata: map[string]string{}, Zone: "az1", devices: 1}
	for key, value := range wanted["metadata"].(Object) {
		s.Metadata[key] = value.(string)
	}
	if zone, _ := wanted["availability_zone"].(string); zone != "" {
		s.Zone = zone
	}
	encoded, _ := wanted["user_data"].(string)
	var err error
	if s.UserData, err = base64.StdEncoding.DecodeString(encoded); err != nil {
		return Refusal{Status: 400, Message: "Invalid input for field/attribute user_data."}
	}
	s.Name, _ = wanted["name"].(string)
	s.ConfigDrive, _ = wanted["config_drive"].(bool)
	s.Image, _ = wanted["imageRef"].(string)
	s.Port = wanted["networks"].([]any)[0].(Object)["port"].(string)
	c.Ports[s.Port]["device_id"], c.Ports[s.Port]["device_owner"] = s.ID, "compute:"+s.Zone
	c.Servers[s.ID] = s
	mapping, _ := wanted["block_device_mapping_v2"].([]any)
	for _, one := range mapping {
		if d := one.(Object); d["destination_type"] == "volume" {
			v := &Volume{ID: c.newUUID(), Status: "in-use", Zone: s.Zone, Size: int(d["volume_size"].(float64))}
			v.deleteWithServer, _ = d["delete_on_termination"].(bool)
			if d["source_type"] == "blank" {
				v.Name = s.ID + "-blank-vol"
			} else {
				s.devices = 0
			}
			c.assignDevice(s, v)
			c.Volumes[v.ID] = v
		}
	}
	return Object{"server": Object{"id": s.ID}}
}

func (c *Cloud) assignDevice(s *Server, v *Volume) {
	v.Server, v.Device = s.ID, "/dev/vd"+string(rune('a'+s.devices))
	s.devices++
}

// describeAndAdvanceServer returns a server's description, and then completes its pending build, power change or deletion. A client
// that polls therefore sees each transitional status once.
func (c *Cloud) describeAndAdvanceServer(s *Server) Object {
	description := Object{
		"id": s.ID, "name": s.Name, "status": s.Status,
		"OS-EXT-STS:task_state": s.Task, "OS-EXT-AZ:availability_zone": s.Zone, "metadata": s.Metadata, "image": "",
	}
	if s.Image != "" {
		description["image"] = Object{"id": s.Image}
	}
	if s.Status != "BUILD" {
		description["OS-SRV-USG:launched_at"] = "2026-01-01T00:00:00.000000"
	}
	attached := []Object{}
	for _, id := range slices.Sorted(maps.Keys(c.Volumes)) {
		if v := c.Volumes[id]; v.Server == s.ID {
			attached = append(attached, Object{"id": id, "delete_on_termination": v.deleteWithServer})
		}
	}
	description["os-extended-volumes:volumes_attached"] = attached
	if s.Task == "powering-off" {
		s.Status, s.Task = "SHUTOFF", ""
	}
	if s.Task != "deleting" {
		if s.Status == "BUILD" || s.Task == "powering-on" {
			s.Status, s.Task = "ACTIVE", ""
		}
		return description
	}
	delete(c.Servers, s.ID)
	if port := c.Ports[s.Port]; port != nil {
		port["device_id"], port["device_owner"] = "", ""
	}
	for id, v := range c.Volumes {
		if v.Server == s.ID {
			v.Server, v.Status = "", "available"
			if v.deleteWithServer {
				delete(c.Volumes, id)
			}
		}
	}
	return description
}

func (c *Cloud) listServers(*http.Request, Object) any {
	all := []Object{}
	for _, id := range slices.Sorted(maps.Keys(c.Servers)) {
		all = append(all, c.describeAndAdvanceServer(c.Servers[id]))
	}
	return Object{"servers": all}
}

func (c *Cloud) getServer(r *http.Request, _ Object) any {
	if s := c.Servers[r.PathValue("id")]; s != nil {
		return Object{"server": c.describeAndAdvanceServer(s)}
	}
	return Refusal{Status: 404, Message: "Instance could not be found."}
}

// attach begins to attach a volume, whose status is "reserved" when Nova responds (API reference, "Attach a volume to an instance").
func (c *Cloud) attach(r *http.Request, body Object) any {
	s, v := c.Servers[r.PathValue("id")], c.Volumes[body["volumeAttachment"].(Object)["volumeId"].(string)]
	switch {
	case s == nil || v == nil:
		return Refusal{Status: 404, Message: "Instance or volume could not be found."}
	case s.Status == "BUILD" || s.Task != "":
		return Refusal{Status: 409, Message: "Cannot 'attach_volume' instance while it is in vm_state building"}
	case v.Status != "available":
		return Refusal{Status: 400, Message: "Invalid volume: volume status must be 'available'. Currently in '" + v.Status + "'"}
	case v.Zone != s.Zone && !c.AttachesAcrossZones:
		return Refusal{Status: 400, Message: "Invalid volume: Instance and volume are not in the same availability_zone"}
	}
	v.Status = "reserved"
	c.assignDevice(s, v)
	return Object{"volumeAttachment": Object{"id": v.ID, "volumeId": v.ID, "serverId": s.ID, "device": v.Device}}
}
