package ec2test

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
)

// maxUserData is in bytes before encoding (Amazon EC2 User Guide, "Run commands when you launch an EC2 instance").
const maxUserData = 16384

type runIn struct {
	BlockDeviceMappings               []deviceIn
	ImageId                           string
	InstanceType                      string
	Ipv6AddressCount                  int
	KeyName                           string
	MaxCount, MinCount                int
	Monitoring                        struct{ Enabled bool }
	Placement                         struct{ AvailabilityZone, GroupName, Tenancy string }
	SecurityGroupIds, SecurityGroups  []string
	SubnetId                          string
	UserData                          string
	ClientToken                       string
	DisableApiTermination             bool
	DryRun                            bool
	EbsOptimized                      bool
	IamInstanceProfile                *struct{ Arn, Name string }
	InstanceInitiatedShutdownBehavior string
	NetworkInterfaces                 []nicIn
	PrivateIpAddress                  string
	TagSpecifications                 []tagSpec
	InstanceMarketOptions             *marketIn
	CreditSpecification               *struct{ CpuCredits string }
	MetadataOptions                   *metadataIn
}

type metadataIn struct {
	HttpTokens, HttpEndpoint, HttpProtocolIpv6, InstanceMetadataTags string
	HttpPutResponseHopLimit                                          *int
}

type metadataOptions struct {
	tokens, endpoint, ipv6, tags string
	hops                         int
}

// launchPlan is a checked RunInstances request.
type launchPlan struct {
	in       *runIn
	image    *image
	typ      *instanceType
	subnet   *subnet
	groups   []*group
	userData []byte
	tags     map[string]map[string]string
	metadata metadataOptions
	profile  string
	nic      nicPlan
	disks    []diskPlan
	spot     *spotPlan
}

// launch records the request and result of a RunInstances client token.
type launch struct {
	params      string
	reservation string
	instances   []*instance
}

func runInstances(c *call, in *runIn) (any, *apiError) {
	if len(in.ClientToken) > 64 || strings.ContainsFunc(in.ClientToken, func(r rune) bool { return r > 126 || r < 32 }) {
		return nil, newAPIError("InvalidClientToken", "The client token must be at most 64 ASCII characters")
	}
	// Check the token first, because resources named by the original request may be gone by now.
	key, params := c.tokenKey(in), c.hashParams()
	if in.ClientToken != "" {
		if earlier := c.server.tokens[key]; earlier != nil && !c.tokenExpired(earlier) {
			return c.replay(earlier, params)
		}
	}
	p, apiErr := c.plan(in)
	if apiErr != nil {
		return nil, apiErr
	}
	if p.subnet == nil {
		if p.subnet, apiErr = c.anySubnet(p); apiErr != nil {
			return nil, apiErr
		}
	}
	if p.spot != nil {
		if apiErr := c.server.ensureSpotRole(); apiErr != nil {
			return nil, apiErr
		}
	}
	n, apiErr := c.reserveCapacity(p)
	if apiErr != nil {
		return nil, apiErr
	}
	if apiErr := c.checkResourceRate(n); apiErr != nil {
		return nil, apiErr
	}
	l := &launch{params: params, reservation: c.server.newID("r")}
	for index := range n {
		l.instances = append(l.instances, c.launch(p, l.reservation, index))
	}
	if in.ClientToken != "" {
		c.server.tokens[key] = l
	}
	return c.reservation(l.reservation, l.instances), nil
}

// tokenKey returns the key under which a client token is stored. A token is scoped to the zone if the request names a zone or subnet,
// and otherwise to the region (Amazon EC2 Developer Guide, "Ensuring idempotency in Amazon EC2 API requests", RunInstances
// idempotency).
func (c *call) tokenKey(in *runIn) string {
	scope, id := in.Placement.AvailabilityZone, in.SubnetId
	if len(in.NetworkInterfaces) > 0 {
		id = in.NetworkInterfaces[0].SubnetId
	}
	for _, n := range c.server.subnets {
		if n.id == id {
			scope = n.zone
		}
	}
	return scope + " " + in.ClientToken
}

// hashParams returns a hash of all the request's parameters. A request that reuses a client token must have the same hash.
func (c *call) hashParams() string {
	data, _ := json.Marshal(c.params)
	return digest(data)
}

// tokenExpired reports whether a token has expired: all its instances were terminated more than TokenLife ago.
func (c *call) tokenExpired(l *launch) bool {
	return !slices.ContainsFunc(l.instances, func(i *instance) bool {
		return i.terminated.IsZero() || c.now.Before(i.terminated.Add(c.server.config.TokenLife))
	})
}

// replay responds to a request that reuses the client token of an earlier launch.
func (c *call) replay(l *launch, params string) (any, *apiError) {
	if l.params != params {
		return nil, newAPIError("IdempotentParameterMismatch",
			"Arguments on this idempotent request are inconsistent with arguments used in previous request(s).")
	}
	ended := !slices.ContainsFunc(l.instances, func(i *instance) bool { return i.stopping.IsZero() || c.now.Before(i.stopping) })
	if ended && !c.server.config.ReplayTerminated {
		return nil, newAPIError("IdempotentInstanceTerminated",
			"The client token you have provided is associated with a terminated instance. Please use a different client token.")
	}
	return c.reservation(l.reservation, l.instances), nil
}

// plan validates everything except capacity and quotas.
func (c *call) plan(in *runIn) (*launchPlan, *apiError) {
	p := &launchPlan{in: in}
	steps := []func(*call) *apiError{
		p.checkCounts, p.checkImage, p.checkUserData, p.checkNetwork, p.checkDisks, p.checkMarket, p.checkTags, p.checkMetadata, p.checkIdentity,
	}
	for _, step := range steps {
		if apiErr := step(c); apiErr != nil {
			return nil, apiErr
		}
	}
	return p, nil
}

func (p *launchPlan) checkCounts(c *call) *apiError {
	if p.in.MinCount < 1 || p.in.MaxCount < 1 {
		return c.violation("InvalidParameterValue", "Value for parameter minCount or maxCount is invalid. Expecting a value greater than 0.")
	}
	if p.in.MinCount > p.in.MaxCount {
		return c.violation("InvalidParameterValue", "maxCount must be at least minCount")
	}
	return nil
}

func (p *launchPlan) checkImage(c *call) *apiError {
	if p.in.ImageId == "" {
		return c.violation("MissingParameter", "The request must contain the parameter ImageId")
	}
	if p.in.InstanceType == "" {
		return c.violation("MissingParameter", "The default instance type is not offered here: name one")
	}
	var apiErr *apiError
	if p.image, apiErr = c.image(p.in.ImageId); apiErr != nil {
		return apiErr
	}
	if p.image.stateAt(c.now) != "available" || !p.image.existsAt(c.now) {
		return newAPIError("InvalidAMIID.Unavailable", "The image ID '%s' is not available", p.image.ID)
	}
	if p.typ = c.server.typeNamed(p.in.InstanceType); p.typ == nil {
		return newAPIError("InvalidParameterValue", "Invalid value '%s' for InstanceType.", p.in.InstanceType)
	}
	if !slices.Contains(p.typ.arch, p.image.Architecture) {
		return newAPIError("InvalidParameterValue",
			"The architecture '%s' of the specified instance type does not match the architecture '%s' of the specified AMI.",
			strings.Join(p.typ.arch, ","), p.image.Architecture)
	}
	if g := p.in.Placement.GroupName; g != "" && placementGroups()[g] == "" {
		return newAPIError("InvalidPlacementGroup.Unknown", "The Placement Group '%s' is unknown.", g)
	}
	if t := p.in.Placement.Tenancy; t != "" && t != "default" {
		return c.violation("UnsupportedOperation", "not implemented here: tenancy")
	}
	return nil
}

func (p *launchPlan) checkUserData(*call) *apiError {
	data, err := base64.StdEncoding.DecodeString(p.in.UserData)
	if err != nil {
		return newAPIError("InvalidUserData.Malformed", "Invalid BASE64 encoding of user data.")
	}
	if len(data) > maxUserData {
		return newAPIError("InvalidParameterValue", "User data is limited to %d bytes", maxUserData)
	}
	p.userData = data
	return nil
}

func (p *launchPlan) checkTags(c *call) (apiErr *apiError) {
	allowed := []string{"instance", "volume", "network-interface"}
	if p.spot != nil {
		allowed = append(allowed, "spot-instances-request")
	}
	p.tags, apiErr = tagsFor(p.in.TagSpecifications, allowed...)
	return apiErr
}

func (p *launchPlan) checkMetadata(c *call) *apiError {
	p.metadata = metadataOptions{tokens: "optional", endpoint: "enabled", ipv6: "disabled", tags: "disabled", hops: 1}
	m := p.in.MetadataOptions
	if m == nil {
		return nil
	}
	p.metadata.tokens = cmp.Or(m.HttpTokens, p.metadata.tokens)
	p.metadata.endpoint = cmp.Or(m.HttpEndpoint, p.metadata.endpoint)
	p.metadata.ipv6 = cmp.Or(m.HttpProtocolIpv6, p.metadata.ipv6)
	p.metadata.tags = cmp.Or(m.InstanceMetadataTags, p.metadata.tags)
	if m.HttpPutResponseHopLimit != nil {
		p.metadata.hops = *m.HttpPutResponseHopLimit
		if p.metadata.hops < 1 || p.metadata.hops > 64 {
			return c.violation("InvalidParameterValue", "HttpPutResponseHopLimit must be between 1 and 64")
		}
	}
	return nil
}

func (p *launchPlan) checkIdentity(c *call) *apiError {
	if p.in.KeyName != "" && c.server.keyPairs[p.in.KeyName] == "" {
		return newAPIError("InvalidKeyPair.NotFound", "The key pair '%s' does not exist", p.in.KeyName)
	}
	if b := p.in.InstanceInitiatedShutdownBehavior; p.spot != nil && b == "stop" {
		return newAPIError("InvalidParameterCombination", "Instance initiated shutdown behavior 'stop' is not supported for one-time spot instances")
	}
	profile := p.in.IamInstanceProfile
	if profile == nil {
		return nil
	}
	name := profile.Name
	prefix := "arn:aws:iam::" + c.server.config.Account + ":instance-profile/"
	switch {
	case name != "" && profile.Arn != "":
		return newAPIError("InvalidParameterCombination",
			"The parameter 'iamInstanceProfile.name' may not be used in combination with 'iamInstanceProfile.arn'")
	case profile.Arn != "":
		var ok bool
		if name, ok = strings.CutPrefix(profile.Arn, prefix); !ok {
			return newAPIError("InvalidIamInstanceProfileArn.Malformed", "The specified IAM instance profile ARN is not valid")
		}
	}
	if c.server.profiles[name] == "" {
		return newAPIError("InvalidParameterValue",
			"Value (%s) for parameter iamInstanceProfile.name is invalid. Invalid IAM Instance Profile name", name)
	}
	p.profile = prefix + name
	return nil
}

// launch creates one instance with its network interface, volumes and spot request, if any.
func (c *call) launch(p *launchPlan, reservation string, index int) *instance {
	s := c.server
	i := &instance{
		id: s.newID("i"), reservation: reservation, token: p.in.ClientToken, index: index, typ: p.typ, image: p.image,
		subnet: p.subnet, groups: p.groups, launched: c.now, running: c.now.Add(s.config.BootTime), userData: p.userData,
		keyName: p.in.KeyName, profile: p.profile, metadata: p.metadata, monitoring: p.in.Monitoring.Enabled,
		protected: p.in.DisableApiTermination, ebsOptimized: p.in.EbsOptimized, tags: newTags(c.now, p.tags["instance"]),
		terminatesOnShutdown: p.in.InstanceInitiatedShutdownBehavior == "terminate",
	}
	c.makeInterface(i, p)
	for _, d := range p.disks {
		v := &volume{
			id: s.newID("vol"), plan: d, zone: p.subnet.zone, created: c.now, tags: newTags(c.now, p.tags["volume"]),
			attachments: []*attachment{{instance: i, device: d.device, deleteOnTermination: d.deleteOnTermination, since: c.now}},
		}
		i.disks = append(i.disks, v)
		s.volumes = append(s.volumes, v)
	}
	if p.spot != nil {
		i.spot = &spotRequest{
			id: "sir-" + s.randomHex(8), plan: *p.spot, instance: i, created: c.now, tags: newTags(c.now, p.tags["spot-instances-request"]),
		}
		s.spots = append(s.spots, i.spot)
	}
	s.instances = append(s.instances, i)
	s.byID[i.id] = i
	if slices.ContainsFunc(p.disks, func(d diskPlan) bool { return !s.mayUseKMSKey(d) }) {
		s.terminate(i, c.now, "Client.InvalidKMSKey.InvalidState", "The KMS key provided is in an incorrect state")
	}
	return i
}

// anySubnet chooses a default subnet, as EC2 does where a request names none.
func (c *call) anySubnet(p *launchPlan) (*subnet, *apiError) {
	var found []*subnet
	for _, n := range c.server.subnets {
		inRequestedZone := p.in.Placement.AvailabilityZone == "" || p.in.Placement.AvailabilityZone == n.zone
		if n.isDefault && inRequestedZone && slices.Contains(p.typ.zones, n.zone) {
			found = append(found, n)
		}
	}
	if len(found) == 0 {
		return nil, newAPIError("Unsupported", "Your requested instance type (%s) is not supported in your requested Availability Zone (%s).",
			p.typ.name, p.in.Placement.AvailabilityZone)
	}
	return found[c.server.rand.IntN(len(found))], nil
}

// reserveCapacity returns how many instances to launch, and subtracts them from the remaining capacity. That is MaxCount, or fewer if
// addresses, quota or capacity run short. It fails if fewer than MinCount fit.
func (c *call) reserveCapacity(p *launchPlan) (int, *apiError) {
	s, n := c.server, p.in.MaxCount
	if !slices.Contains(p.typ.zones, p.subnet.zone) {
		return 0, newAPIError("Unsupported", "Your requested instance type (%s) is not supported in your requested Availability Zone (%s).",
			p.typ.name, p.subnet.zone)
	}
	if free := c.countFreeAddresses(p.subnet); free < n {
		if n = free; n < p.in.MinCount {
			return 0, newAPIError("InsufficientFreeAddressesInSubnet",
				"There are not enough free addresses in subnet '%s' to satisfy the requested number of instances.", p.subnet.id)
		}
	}
	quota, code := s.config.VCPUs, "VcpuLimitExceeded"
	if p.spot != nil {
		quota, code = s.config.SpotVCPUs, "MaxSpotInstanceCountExceeded"
	}
	used := 0
	for _, i := range s.instances {
		if (i.spot != nil) == (p.spot != nil) && alive(s.state(i, c.now)) {
			used += i.typ.vcpus
		}
	}
	if left := (quota - used) / p.typ.vcpus; left < n {
		if n = left; n < p.in.MinCount {
			return 0, newAPIError(code,
				"You have requested more vCPU capacity than your current vCPU limit of %d allows "+
					"for the instance bucket that the specified instance type belongs to.", quota)
		}
	}
	if left := c.limitToCapacity(p, n); left < n {
		if n = left; n < p.in.MinCount {
			return 0, newAPIError("InsufficientInstanceCapacity",
				"We currently do not have sufficient %s capacity in the Availability Zone you requested (%s).", p.typ.name, p.subnet.zone)
		}
	}
	// Consume the capacity: SetCapacity counts additional instances.
	for _, key := range capacityKeys(p) {
		if left, ok := s.capacity[key]; ok {
			s.capacity[key] = left - n
		}
	}
	return n, nil
}

func capacityKeys(p *launchPlan) []capacityKey {
	spots := []bool{false}
	if p.spot != nil {
		spots = append(spots, true)
	}
	var keys []capacityKey
	for _, spot := range spots {
		for _, name := range [...]string{p.typ.name, ""} {
			for _, zone := range [...]string{p.subnet.zone, ""} {
				keys = append(keys, capacityKey{name, zone, spot})
			}
		}
	}
	return keys
}

func (c *call) limitToCapacity(p *launchPlan, n int) int {
	for _, key := range capacityKeys(p) {
		if left, ok := c.server.capacity[key]; ok {
			n = min(n, left)
		}
	}
	return n
}

func parseAddr(text string, in netip.Prefix) (netip.Addr, bool) {
	a, err := netip.ParseAddr(text)
	return a, err == nil && in.Contains(a)
}
