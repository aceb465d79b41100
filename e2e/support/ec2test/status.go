package ec2test

import (
	"encoding/base64"
	"slices"
	"time"
)

type describeStatusIn struct {
	DryRun              bool
	Filters             []filter
	InstanceIds         []string
	MaxResults          *int
	NextToken           *string
	IncludeAllInstances bool
}

type xmlStatus struct {
	ID       string     `xml:"instanceId"`
	Zone     string     `xml:"availabilityZone"`
	Events   []xmlEvent `xml:"eventsSet>item"`
	State    xmlState   `xml:"instanceState"`
	System   xmlSummary `xml:"systemStatus"`
	Instance xmlSummary `xml:"instanceStatus"`
}

type xmlEvent struct {
	ID          string `xml:"instanceEventId"`
	Code        string `xml:"code"`
	Description string `xml:"description"`
	NotBefore   string `xml:"notBefore"`
}

type xmlSummary struct {
	Status  string      `xml:"status"`
	Details []xmlDetail `xml:"details>item"`
}

type xmlDetail struct {
	Name   string `xml:"name"`
	Status string `xml:"status"`
}

type describeStatusOut struct {
	Statuses []xmlStatus `xml:"instanceStatusSet>item"`
	Next     string      `xml:"nextToken,omitempty"`
}

func (c *call) statusFilterValues(i *instance) filterValuesFunc {
	return func(name string) ([]string, bool) {
		state := c.server.state(i, c.staleNow)
		each := func(get func(*event) string) ([]string, bool) {
			var values []string
			for _, e := range c.eventsOf(i) {
				values = append(values, get(e))
			}
			return values, true
		}
		switch name {
		case "availability-zone":
			return []string{i.subnet.zone}, true
		case "event.code":
			return each(func(e *event) string { return e.code })
		case "event.instance-event-id":
			return each(func(e *event) string { return e.id })
		case "event.not-before":
			return each(func(e *event) string { return formatTime(e.notBefore) })
		case "instance-state-code":
			return []string{itoa(stateCodes[state])}, true
		case "instance-state-name":
			return []string{state}, true
		case "instance-status.status", "system-status.status":
			return []string{c.summary(i, state).Status}, true
		}
		return nil, false
	}
}

func (c *call) eventsOf(i *instance) []*event {
	var events []*event
	for _, e := range i.events {
		if !c.staleNow.Before(e.announced) {
			events = append(events, e)
		}
	}
	return events
}

// summary returns the status checks, which are initializing for BootTime after the instance starts running.
func (c *call) summary(i *instance, state string) xmlSummary {
	switch {
	case state != "running":
		return xmlSummary{Status: "not-applicable"}
	case c.staleNow.Before(i.running.Add(c.server.config.BootTime)):
		return xmlSummary{"initializing", []xmlDetail{{"reachability", "initializing"}}}
	}
	return xmlSummary{"ok", []xmlDetail{{"reachability", "passed"}}}
}

func describeStatus(c *call, in *describeStatusIn) (any, *apiError) {
	p := page{in.MaxResults, in.NextToken}
	if apiErr := c.rejectIDsWithPaging(in.InstanceIds, p, "instancesSet"); apiErr != nil {
		return nil, apiErr
	}
	if apiErr := c.checkFilters(in.Filters, c.statusFilterValues(emptyInstance())); apiErr != nil {
		return nil, apiErr
	}
	found, apiErr := c.requestedInstances(in.InstanceIds)
	if apiErr != nil {
		return nil, apiErr
	}
	found = slices.DeleteFunc(found, func(i *instance) bool {
		included := in.IncludeAllInstances || c.server.state(i, c.staleNow) == "running"
		return !included || !c.matchesFilters(in.Filters, i.tags.at(c.staleNow), c.statusFilterValues(i))
	})
	found, next, apiErr := paginate(c, p, [2]int{5, 1000}, found, func(i *instance) string { return i.id })
	if apiErr != nil {
		return nil, apiErr
	}
	out := describeStatusOut{Next: next}
	for _, i := range found {
		state := c.server.state(i, c.staleNow)
		x := xmlStatus{
			ID: i.id, Zone: i.subnet.zone, State: xmlState{stateCodes[state], state}, System: c.summary(i, state), Instance: c.summary(i, state),
		}
		for _, e := range c.eventsOf(i) {
			x.Events = append(x.Events, xmlEvent{e.id, e.code, "The instance is running on degraded hardware", formatTime(e.notBefore)})
		}
		out.Statuses = append(out.Statuses, x)
	}
	return out, nil
}

type consoleIn struct {
	DryRun     bool
	InstanceId string
	Latest     bool
}

type consoleOut struct {
	ID     string `xml:"instanceId"`
	Time   string `xml:"timestamp"`
	Output string `xml:"output,omitempty"`
}

// consoleOutput returns the last 64 KiB of an instance's console in base64. It omits the field if the instance has written nothing.
func consoleOutput(c *call, in *consoleIn) (any, *apiError) {
	i, apiErr := c.instance(in.InstanceId)
	if apiErr != nil {
		return nil, apiErr
	}
	if in.Latest && i.typ.hypervisor != "nitro" {
		return nil, newAPIError("UnsupportedOperation", "The instance type %s does not support the latest console output", i.typ.name)
	}
	out := consoleOut{ID: i.id, Time: formatTime(c.now)}
	if i.console != "" {
		text := i.console[max(0, len(i.console)-64<<10):]
		out.Output, out.Time = base64.StdEncoding.EncodeToString([]byte(text)), formatTime(i.consoleAt)
	}
	return out, nil
}

type accountIn struct {
	DryRun         bool
	AttributeNames []string
}

type xmlAttribute struct {
	Name   string     `xml:"attributeName"`
	Values []xmlValue `xml:"attributeValueSet>item"`
}

type xmlValue struct {
	Value string `xml:"attributeValue"`
}

type accountOut struct {
	Attributes []xmlAttribute `xml:"accountAttributeSet>item"`
}

func describeAccount(c *call, in *accountIn) (any, *apiError) {
	defaultVPC := "none"
	if v := c.server.defaultVPC(); v != nil {
		defaultVPC = v.id
	}
	var out accountOut
	for _, a := range [...][2]string{
		{"supported-platforms", "VPC"}, {"vpc-max-security-groups-per-interface", itoa(maxGroupsPerInterface)}, {"max-elastic-ips", "5"},
		{"max-instances", "20"}, {"vpc-max-elastic-ips", "5"}, {"default-vpc", defaultVPC},
	} {
		if len(in.AttributeNames) == 0 || slices.Contains(in.AttributeNames, a[0]) {
			out.Attributes = append(out.Attributes, xmlAttribute{a[0], []xmlValue{{a[1]}}})
		}
	}
	return out, nil
}

type keyPairsIn struct {
	DryRun               bool
	Filters              []filter
	KeyNames, KeyPairIds []string
	IncludePublicKey     bool
}

type xmlKeyPair struct {
	ID          string `xml:"keyPairId"`
	Name        string `xml:"keyName"`
	Fingerprint string `xml:"keyFingerprint"`
	Type        string `xml:"keyType"`
	Created     string `xml:"createTime"`
	Public      string `xml:"publicKey,omitempty"`
}

type keyPairsOut struct {
	Keys []xmlKeyPair `xml:"keySet>item"`
}

func (k xmlKeyPair) filterValues(name string) ([]string, bool) {
	switch name {
	case "fingerprint":
		return []string{k.Fingerprint}, true
	case "key-name":
		return []string{k.Name}, true
	case "key-pair-id":
		return []string{k.ID}, true
	}
	return nil, false
}

func describeKeyPairs(c *call, in *keyPairsIn) (any, *apiError) {
	if apiErr := c.checkFilters(in.Filters, xmlKeyPair{}.filterValues); apiErr != nil {
		return nil, apiErr
	}
	for _, name := range in.KeyNames {
		if c.server.keyPairs[name] == "" {
			return nil, newAPIError("InvalidKeyPair.NotFound", "The key pair '%s' does not exist", name)
		}
	}
	var out keyPairsOut
	for name, id := range c.server.keyPairs {
		k := xmlKeyPair{
			ID: id, Name: name, Fingerprint: "ZGlnZXN0IG9mIGFuIGVkMjU1MTkga2V5IG5vdCByZWFs", Type: "ed25519",
			Created: formatTime(time.Unix(1700000000, 0)),
		}
		if in.IncludePublicKey {
			k.Public = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGVjMnRlc3QgaXMgbm90IGEgcmVhbCBrZXkgYXQgYWxs " + name
		}
		nameMatches := len(in.KeyNames) == 0 || slices.Contains(in.KeyNames, name)
		idMatches := len(in.KeyPairIds) == 0 || slices.Contains(in.KeyPairIds, id)
		if nameMatches && idMatches && c.matchesFilters(in.Filters, nil, k.filterValues) {
			out.Keys = append(out.Keys, k)
		}
	}
	return out, nil
}
