package aws

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	elb "github.com/aws/aws-sdk-go-v2/service/elasticloadbalancingv2"
	"github.com/aws/aws-sdk-go-v2/service/ssm"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// service is an API of AWS that this package calls.
type service string

const (
	serviceEC2 service = "ec2"
	serviceELB service = "elasticloadbalancing"
	serviceSSM service = "ssm"
	serviceSTS service = "sts"
)

// endpoint returns the configured endpoint of a service, or nil for the region's default.
func endpoint(spec *provisionrv1.AwsProvider, s service) *provisionrv1.Endpoint {
	switch s {
	case serviceEC2:
		return spec.GetEc2()
	case serviceELB:
		return nil
	case serviceSSM:
		return spec.GetSsm()
	}
	return spec.GetSts()
}

type httpClient interface {
	Do(*http.Request) (*http.Response, error)
}

// httpClients returns an HTTP client for each service with a custom certificate authority. The others use the SDK's client, which
// honours AWS_CA_BUNDLE.
func httpClients(c Config) (map[service]httpClient, error) {
	clients := map[service]httpClient{}
	for _, s := range []service{serviceEC2, serviceELB, serviceSSM, serviceSTS} {
		switch at := endpoint(c.Spec, s); {
		case c.HTTP != nil:
			clients[s] = c.HTTP
		case at.GetCa() != "":
			t, err := provider.Transport(at)
			if err != nil {
				return nil, provider.Errorf(provider.Invalid, "cannot use provider aws: %s: %w", s, err)
			}
			// A redirect would take the session token to another host.
			clients[s] = &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
		}
	}
	return clients, nil
}

// connected is a Provider together with the SDK clients for its account. Provider.api returns it. The methods that call AWS are defined
// on this type.
type connected struct {
	*Provider
	ec2 *ec2.Client
	elb *elb.Client
	sts *sts.Client
	ssm *ssm.Client // nil for a third-party EC2 without an SSM endpoint
	// thirdParty is true for an EC2-compatible server not run by AWS, which may lack features such as client tokens.
	thirdParty bool
}

// api returns the clients, creating them on first use. Failures are not cached, so credentials can be fixed without a restart.
func (p *Provider) api(ctx context.Context) (*connected, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.clients != nil {
		return p.clients, nil
	}
	c, err := p.loadSDKConfig(ctx)
	if err != nil {
		return nil, err
	}
	newEC2 := func() *ec2.Client {
		return ec2.NewFromConfig(c, func(o *ec2.Options) {
			o.BaseEndpoint, o.HTTPClient = p.endpointAndClient(serviceEC2, o.BaseEndpoint, o.HTTPClient)
		})
	}
	// The environment may name the endpoint as well (AWS_ENDPOINT_URL), so read it from the client.
	address := newEC2().Options().BaseEndpoint
	clients := &connected{Provider: p, thirdParty: isThirdParty(awssdk.ToString(address))}
	newSTS := func() *sts.Client {
		return sts.NewFromConfig(c, func(o *sts.Options) {
			endpointOf := serviceSTS
			if clients.thirdParty && p.config.Spec.GetSts().GetUrl() == "" {
				// Use EC2's endpoint: AWS would reject these credentials, and third-party servers serve all APIs at one address.
				endpointOf, o.BaseEndpoint = serviceEC2, cmp.Or(o.BaseEndpoint, address)
			}
			o.BaseEndpoint, o.HTTPClient = p.endpointAndClient(endpointOf, o.BaseEndpoint, o.HTTPClient)
		})
	}
	if arn := p.config.Spec.GetRoleArn(); arn != "" {
		role := stscreds.NewAssumeRoleProvider(newSTS(), arn, func(o *stscreds.AssumeRoleOptions) { o.RoleSessionName = "provisionr" })
		c.Credentials = awssdk.NewCredentialsCache(role, func(o *awssdk.CredentialsCacheOptions) { o.ExpiryWindow = 5 * time.Minute })
	}
	clients.ec2, clients.sts = newEC2(), newSTS()
	clients.elb = elb.NewFromConfig(c, func(o *elb.Options) {
		endpointOf := serviceELB
		if clients.thirdParty && o.BaseEndpoint == nil {
			endpointOf, o.BaseEndpoint = serviceEC2, address
		}
		o.BaseEndpoint, o.HTTPClient = p.endpointAndClient(endpointOf, o.BaseEndpoint, o.HTTPClient)
	})
	ssmClient := ssm.NewFromConfig(c, func(o *ssm.Options) {
		o.BaseEndpoint, o.HTTPClient = p.endpointAndClient(serviceSSM, o.BaseEndpoint, o.HTTPClient)
	})
	if !clients.thirdParty || ssmClient.Options().BaseEndpoint != nil {
		clients.ssm = ssmClient
	}
	p.clients = clients
	return p.clients, nil
}

// isThirdParty reports whether an endpoint is outside AWS. An empty endpoint is the region's default.
func isThirdParty(endpoint string) bool {
	parsed, err := url.Parse(endpoint)
	if err != nil || parsed.Hostname() == "" {
		return false
	}
	for _, domain := range []string{".amazonaws.com", ".amazonaws.com.cn", ".api.aws", ".api.amazonwebservices.com.cn", ".amazonaws.eu"} {
		if strings.HasSuffix(parsed.Hostname(), domain) {
			return false
		}
	}
	return true
}

// loadSDKConfig reads the shared configuration and sets up the credential chain, whose failures become *credentialsError.
func (p *Provider) loadSDKConfig(ctx context.Context) (awssdk.Config, error) {
	spec := p.config.Spec
	options := []func(*config.LoadOptions) error{
		config.WithRegion(spec.GetRegion()),
		config.WithRetryer(func() awssdk.Retryer { return awssdk.NopRetryer{} }),
		config.WithAPIOptions([]func(*middleware.Stack) error{p.addRateLimit}),
		config.WithLogger(logging.LoggerFunc(p.logSDK)),
	}
	if spec.GetProfile() != "" {
		options = append(options, config.WithSharedConfigProfile(spec.GetProfile()))
	}
	c, err := config.LoadDefaultConfig(ctx, options...)
	if err != nil {
		if ctx.Err() != nil {
			return c, provider.Errorf(provider.Unknown, "loading the aws configuration: %w", ctx.Err())
		}
		if missing, ok := errors.AsType[config.SharedConfigProfileNotExistError](err); ok {
			return c, p.unauthorized("profile " + missing.Profile + " does not exist")
		}
		return c, p.unauthorized("the shared configuration cannot be used")
	}
	if c.Credentials == nil {
		return c, p.unauthorized("there are no credentials")
	}
	c.Credentials = awssdk.NewCredentialsCache(credentialChain{c.Credentials})
	return c, nil
}

// logSDK logs SDK messages, such as those about broken connections, at debug level. Failures that matter are also returned by the
// call.
func (p *Provider) logSDK(level logging.Classification, format string, values ...any) {
	p.log.Debug("aws sdk message", "level", string(level), "message", fmt.Sprintf(format, values...))
}

// endpointAndClient returns the endpoint and HTTP client of a service. The provider's configuration overrides the given defaults.
func (p *Provider) endpointAndClient(s service, base *string, client httpClient) (*string, httpClient) {
	if own := p.http[s]; own != nil {
		client = own
	}
	return cmp.Or(optional(endpoint(p.config.Spec, s).GetUrl()), base), bufferingClient{client}
}

// bufferingClient buffers request bodies. The SDK closes a body as soon as the response arrives. If net/http has not yet read the body's
// EOF, it treats that as an error and closes the connection, so a successful call to a nearby server would appear to fail.
type bufferingClient struct{ next httpClient }

func (c bufferingClient) Do(r *http.Request) (*http.Response, error) {
	if r.Body == nil || r.Body == http.NoBody {
		return c.next.Do(r)
	}
	body, err := io.ReadAll(r.Body) // a few KiB: the largest has the user-data
	if err != nil {
		return nil, err
	}
	sent := r.WithContext(r.Context())
	sent.Body = io.NopCloser(bytes.NewReader(body))
	return c.next.Do(sent)
}

// credentialChain wraps failures of the default credential chain, to distinguish them from API errors.
type credentialChain struct{ next awssdk.CredentialsProvider }

func (c credentialChain) Retrieve(ctx context.Context) (awssdk.Credentials, error) {
	credentials, err := c.next.Retrieve(ctx)
	if err != nil {
		return credentials, &credentialsError{err}
	}
	return credentials, nil
}

// credentialsError says that the chain has no usable credentials. Its text leaves out the cause, which may quote a
// credential process or a file.
type credentialsError struct{ err error }

func (*credentialsError) Error() string   { return "no usable credentials" }
func (e *credentialsError) Unwrap() error { return e.err }
