package aws

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// partialEC2 is an http.RoundTripper in front of the fake EC2. It imitates a third-party server that implements only part of the API.
type partialEC2 struct {
	cloud *fakeEC2
	// missingActions contains the response for each unimplemented action.
	missingActions map[string]cannedResponse
	// ignoredParams are removed from requests. "Filter" also removes "Filter.1.Name" and so on.
	ignoredParams []string
	// rejectedValues contains, by action, a parameter value to reject and the response for it.
	rejectedValues map[string]refusal
	// responseEdits rewrite response bodies, by action.
	responseEdits map[string]*strings.Replacer
}

type refusal struct {
	value string
	cannedResponse
}

type cannedResponse struct {
	status int
	body   string
}

// unimplementedResponses returns the different responses with which servers report an unimplemented action.
func unimplementedResponses() map[string]cannedResponse {
	return map[string]cannedResponse{
		"code": {http.StatusBadRequest, errorXML("InvalidAction", "The action is not valid for this web service")},
		"501":  {http.StatusNotImplemented, errorXML("InternalFailure", "not yet implemented")},
		"404":  {http.StatusNotFound, "404 page not found\n"},
		"405":  {http.StatusMethodNotAllowed, ""},
	}
}

func errorXML(code, message string) string {
	return "<Response><Errors><Error><Code>" + code + "</Code><Message>" + message + "</Message></Error></Errors>" +
		"<RequestID>1</RequestID></Response>"
}

func (m *partialEC2) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	form, err := url.ParseQuery(string(body))
	if err != nil {
		return nil, err
	}
	action := form.Get("Action")
	a, ok := m.missingActions[action]
	if refused := m.rejectedValues[action]; !ok && refused.value != "" {
		for _, values := range form {
			if slices.Contains(values, refused.value) {
				a, ok = refused.cannedResponse, true
			}
		}
	}
	if ok {
		return &http.Response{StatusCode: a.status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(a.body)), Request: r}, nil
	}
	maps.DeleteFunc(form, func(key string, _ []string) bool {
		name, _, _ := strings.Cut(key, ".")
		return slices.Contains(m.ignoredParams, name)
	})
	if r, err = m.withBody(r, []byte(form.Encode())); err != nil {
		return nil, err
	}
	response, err := m.cloud.http.Transport.RoundTrip(r)
	edit := m.responseEdits[action]
	if err != nil || edit == nil {
		return response, err
	}
	text, err := io.ReadAll(response.Body)
	if err = errors.Join(err, response.Body.Close()); err != nil {
		return nil, err
	}
	changed := edit.Replace(string(text))
	response.Body, response.ContentLength = io.NopCloser(strings.NewReader(changed)), int64(len(changed))
	return response, nil
}

// withBody returns a copy of the request with another body. If the request used the server's access key, the copy is signed again.
func (m *partialEC2) withBody(r *http.Request, body []byte) (*http.Request, error) {
	c := m.cloud.Config()
	r = r.Clone(r.Context())
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	if !strings.Contains(r.Header.Get("Authorization"), c.AccessKeyID) {
		return r, nil
	}
	for _, name := range []string{"Authorization", "X-Amz-Date", "Content-Length"} {
		r.Header.Del(name)
	}
	sum := sha256.Sum256(body)
	credentials := awssdk.Credentials{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey}
	return r, signer.NewSigner().SignHTTP(r.Context(), credentials, r, hex.EncodeToString(sum[:]), "ec2", c.Region, time.Now())
}

// provider returns a provider that uses the partial server as a third-party EC2 endpoint.
func (m *partialEC2) provider(t *testing.T, cluster string, change func(*Config)) *Provider {
	return m.cloud.provider(t, cluster, func(c *Config) {
		c.HTTP = &http.Client{Transport: providertest.InOrder(m)}
		c.Spec.Ec2 = &provisionrv1.Endpoint{Url: m.cloud.url}
		if change != nil {
			change(c)
		}
	})
}

// TestOptionalActionsMayBeMissing checks that machines can be launched, listed and terminated when the server implements no optional
// action, however it reports that. Each fallback must be logged once.
func TestOptionalActionsMayBeMissing(t *testing.T) {
	for name, a := range unimplementedResponses() {
		t.Run(name, func(t *testing.T) {
			c := startFakeEC2(t, ec2test.Config{})
			m := &partialEC2{cloud: c, missingActions: map[string]cannedResponse{}}
			for _, action := range []string{
				"DescribeInstanceStatus", "DescribeSpotInstanceRequests", "DescribeInstanceTypeOfferings",
				"DescribeInstanceTypes", "DescribeRegions",
				"DescribeKeyPairs", "DescribePlacementGroups", "DescribeVolumes", "DescribeNetworkInterfaces", "AuthorizeSecurityGroupEgress",
			} {
				m.missingActions[action] = a
			}
			var log bytes.Buffer
			p := m.provider(t, "c1", func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
			request := requestFor(t, p, machine, &provisionrv1.Wish{
				Hardware: &provisionrv1.Hardware{Types: []string{"t3.micro"}}, Spot: &provisionrv1.Spot{},
			})
			made, err := p.Launch(t.Context(), request)
			if err != nil {
				t.Fatal(err)
			}
			for range 3 {
				if got := listByMachine(t, p)[machine]; got.ProviderID != made.ProviderID {
					t.Errorf("listed %v, want instance %s", got, made.ProviderID)
				}
			}
			if err := p.Terminate(t.Context(), machine, made.ProviderID); err != nil {
				t.Error(err)
			}
			if err := p.Terminate(t.Context(), machine, made.ProviderID); err != nil {
				t.Error(err)
			}
			if err := p.DeleteFirewall(t.Context(), "zk"); err != nil || c.group("c1", "zk") != nil {
				t.Errorf("after DeleteFirewall, group = %v, error = %v; want neither", c.group("c1", "zk"), err)
			}
			seen := map[string]int{}
			for line := range strings.Lines(log.String()) {
				if strings.Contains(line, "level=WARN") {
					_, text, _ := strings.Cut(line, "msg=")
					seen[text]++
				}
			}
			for text, n := range seen {
				if n != 1 {
					t.Errorf("logged %d times, want once: %s", n, text)
				}
			}
			if len(seen) != 8 { // the pool names no key pair or placement group, and new groups already allow egress
				t.Errorf("the log has %d distinct warnings, want 8:\n%s", len(seen), log.String())
			}
		})
	}
}

// TestServerErrorIsNotAMissingAction checks that an internal error of an optional action fails the listing.
func TestServerErrorIsNotAMissingAction(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Inject(func(call ec2test.Call) ec2test.Fault {
		if call.Action == "DescribeVolumes" {
			return ec2test.Fault{Before: ec2test.Internal()}
		}
		return ec2test.Fault{}
	})
	if _, err := c.provider(t, "c1", nil).list(t.Context()); err == nil || provider.KindOf(err) != provider.Unknown {
		t.Errorf("List while DescribeVolumes fails: got %v, want Unknown", err)
	}
}

// TestIgnoredFilters checks that the provider neither lists nor changes resources that are not its cluster's, even if the server
// ignores filters and returns everything.
func TestIgnoredFilters(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	m := &partialEC2{cloud: c, ignoredParams: []string{"Filter"}}
	other := c.provider(t, "c2", nil)
	theirs, err := other.Launch(t.Context(), requestFor(t, other, machine, &provisionrv1.Wish{Spot: &provisionrv1.Spot{}}))
	if err != nil {
		t.Fatal(err)
	}
	c.createLeftover(t, "c2", "m-left")
	p := m.provider(t, "c1", nil)
	if all := listByMachine(t, p); len(all) != 0 {
		t.Errorf("List = %v, want nothing", all)
	}
	for _, id := range []string{"", theirs.ProviderID} {
		if err := p.Terminate(t.Context(), machine, id); err != nil {
			t.Error(err)
		}
	}
	if err := p.Terminate(t.Context(), "m-left", ""); err != nil {
		t.Error(err)
	}
	if err := p.DeleteFirewall(t.Context(), "zk"); err != nil {
		t.Error(err)
	}
	if got, err := p.Firewalls(t.Context()); err != nil || len(got) != 0 {
		t.Errorf("Firewalls = %v, %v; want none", got, err)
	}
	if all := listByMachine(t, other); len(all) != 2 || all[machine].ProviderID != theirs.ProviderID || c.group("c2", "zk") == nil {
		t.Errorf("the other cluster has %v, want its instance, leftover volume and group intact", all)
	}
	// A second launch attempt must not adopt the other cluster's instance, and unfiltered spot requests must not produce a notice.
	request := requestFor(t, p, machine, &provisionrv1.Wish{Spot: &provisionrv1.Spot{}})
	request.Request.Attempt = 2
	made, err := p.Launch(t.Context(), request)
	if err != nil || made.ProviderID == theirs.ProviderID {
		t.Errorf("Launch = %v, %v; want a new instance", made, err)
	}
	if got := listByMachine(t, p)[machine]; got.Notice != nil {
		t.Errorf("notice = %v, want none", got.Notice)
	}
	if err := p.DeleteFirewall(t.Context(), "zk"); provider.KindOf(err) != provider.Unknown || c.group("c1", "zk") == nil {
		t.Errorf("DeleteFirewall of a group in use: got %v, want Unknown and the group intact", err)
	}
}

// TestWithoutTokens checks that repeated launches create one instance on a server that ignores client tokens.
func TestWithoutTokens(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	m := &partialEC2{cloud: c, ignoredParams: []string{"ClientToken"}}
	request := requestFor(t, m.provider(t, "c1", nil), machine, &provisionrv1.Wish{})
	c.mu.Lock()
	c.dropResponse["RunInstances"] = true
	c.mu.Unlock()
	if _, err := m.provider(t, "c1", nil).Launch(t.Context(), request); provider.KindOf(err) != provider.Unknown {
		t.Fatalf("Launch with a lost response: got %v, want Unknown", err)
	}
	p := m.provider(t, "c1", nil) // as after a restart
	for range 3 {
		if _, err := p.Launch(t.Context(), request); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Terminate(t.Context(), machine, ""); err != nil {
		t.Fatal(err)
	}
	if late, err := p.Launch(t.Context(), request); provider.KindOf(err) != provider.Unknown || !strings.Contains(err.Error(), "terminated") {
		t.Errorf("Launch after Terminate = %v, %v; want an Unknown error that says terminated", late, err)
	}
	if all := c.Instances(); len(all) != 1 {
		t.Errorf("instances = %v, want 1", all)
	}
}

// TestUntaggable covers a server that rejects tags for network interfaces. The launch must succeed without those tags on a third-party
// server, but fail if the server is AWS.
func TestUntaggable(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	m := &partialEC2{cloud: c, rejectedValues: map[string]refusal{"RunInstances": {"network-interface", cannedResponse{http.StatusBadRequest,
		errorXML("InvalidParameterValue", "'network-interface' is not a valid taggable resource type"),
	}}}}
	p := m.provider(t, "c1", nil)
	request := requestFor(t, p, machine, &provisionrv1.Wish{})
	atAWS := c.provider(t, "c1", func(c *Config) { c.HTTP = &http.Client{Transport: m} })
	if _, err := atAWS.Launch(t.Context(), request); provider.KindOf(err) != provider.Invalid {
		t.Errorf("at AWS: got %v, want Invalid", err)
	}
	for range 2 {
		if _, err := p.Launch(t.Context(), request); err != nil {
			t.Fatal(err)
		}
	}
	if got := listByMachine(t, p); len(got) != 1 || len(c.Instances()) != 1 {
		t.Errorf("List = %v, instances = %v; want one of each", got, c.Instances())
	}
}

// TestThirdPartyEndpoint checks which endpoints are treated as third-party, and that a provider with such an endpoint never calls AWS.
func TestThirdPartyEndpoint(t *testing.T) {
	for at, want := range map[string]bool{
		"": false, "https://ec2.eu-central-1.amazonaws.com": false, "https://vpce-1.ec2.cn-north-1.vpce.amazonaws.com.cn:443": false,
		"https://ec2.eu-central-1.api.aws": false, "http://localhost:4566": true, "https://amazonaws.com.example.org": true,
	} {
		if got := isThirdParty(at); got != want {
			t.Errorf("isThirdParty(%q) = %t, want %t", at, got, want)
		}
	}
	c := startFakeEC2(t, ec2test.Config{})
	c.Enforce(ec2test.Documented(t, "assume-role"))
	var hosts []string
	watch := roundTripper(func(r *http.Request) (*http.Response, error) {
		hosts = append(hosts, r.URL.Host)
		return c.http.Transport.RoundTrip(r)
	})
	arn := "arn:aws:iam::123456789012:role/provisionr"
	p := c.provider(t, "c1", func(config *Config) {
		config.HTTP = &http.Client{Transport: watch}
		config.Spec.Ec2, config.Spec.RoleArn = &provisionrv1.Endpoint{Url: c.url}, arn
	})
	if _, err := p.Resolve(t.Context(), &provisionrv1.Wish{Os: debian()}); err != nil {
		t.Error(err)
	}
	_, err := p.Resolve(t.Context(), &provisionrv1.Wish{Os: debian(), Image: &provisionrv1.Image{Parameter: "/aws/service/x"}})
	if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), "endpoint of ssm") {
		t.Errorf("a parameter without a Parameter Store: got %v, want an Invalid error about the SSM endpoint", err)
	}
	if hosts = slices.Compact(hosts); len(hosts) != 1 || c.url != "http://"+hosts[0] || c.Calls()["AssumeRole"] != 1 {
		t.Errorf("hosts = %v, calls = %v; want only the configured host, and one AssumeRole", hosts, c.Calls())
	}
	// An endpoint from the environment is third-party too, and also applies to SSM.
	t.Setenv("AWS_ENDPOINT_URL", c.url)
	p = c.provider(t, "c1", nil)
	if api, err := p.api(t.Context()); err != nil || !api.thirdParty || api.ssm == nil {
		t.Errorf("with AWS_ENDPOINT_URL: got %v, %v; want third-party clients, including SSM", api, err)
	}
}

// TestOmittedAttributesAreAccepted checks the defaults for attributes that a server omits from images, types and groups.
func TestOmittedAttributesAreAccepted(t *testing.T) {
	if got := imageOf(types.Image{ImageId: pointer("ami-1")}); got.rootDevice != usualRootDevice || imageProblem(types.Image{}, "arm64") != "" {
		t.Errorf("image without attributes = %v, want it usable, with the usual root device", got)
	}
	bare := typeOf(types.InstanceTypeInfo{InstanceType: "m5.large"}, nil)
	restricted := bare.NoSpot || bare.NoOnDemand || bare.Unfit != ""
	if isSpecialPurpose(types.InstanceTypeInfo{}) || restricted {
		t.Errorf("type without attributes = %+v, want no restrictions", bare)
	}
	sources := []types.UserIdGroupPair{{GroupId: pointer("sg-1"), UserId: pointer("123")}}
	have := rulesOf([]types.IpPermission{{IpProtocol: pointer("tcp"), UserIdGroupPairs: sources}}, "")
	if have[0].owner != "" {
		t.Errorf("a group whose account is not known has a source of account %q, want none", have[0].owner)
	}
}
