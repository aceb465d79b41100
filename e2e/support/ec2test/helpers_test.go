package ec2test_test

import (
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/aws-sdk-go-v2/service/ssm"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
)

// cloud is a fake server together with AWS SDK clients that are connected to it.
type cloud struct {
	*ec2test.Server
	ec2  *ec2.Client
	ssm  *ssm.Client
	sts  *sts.Client
	http *http.Client
}

func start(tb testing.TB, config ec2test.Config) *cloud {
	tb.Helper()
	s := ec2test.Start(tb, config)
	return connect(tb, s)
}

func connect(tb testing.TB, s *ec2test.Server) *cloud {
	c := &cloud{Server: s, http: s.Client(tb)}
	cfg := aws.Config{
		Region: s.Config().Region, HTTPClient: c.http, Retryer: func() aws.Retryer { return aws.NopRetryer{} },
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: s.Config().AccessKeyID, SecretAccessKey: s.Config().SecretAccessKey}, nil
		}),
	}
	c.ec2, c.ssm, c.sts = ec2.NewFromConfig(cfg), ssm.NewFromConfig(cfg), sts.NewFromConfig(cfg)
	return c
}

// errorCode returns the code of an API error, "" for nil, and "?" for any other error.
func errorCode(err error) string {
	var api smithy.APIError
	switch {
	case err == nil:
		return ""
	case errors.As(err, &api):
		return api.ErrorCode()
	}
	return "?"
}

func wantCode(tb testing.TB, err error, want string) {
	tb.Helper()
	if got := errorCode(err); got != want {
		tb.Fatalf("the error code is %q (%v), want %q", got, err, want)
	}
}

// debianImageID returns the ID of the newest Debian image.
func (c *cloud) debianImageID(tb testing.TB) string {
	tb.Helper()
	out, err := c.ssm.GetParameter(tb.Context(), &ssm.GetParameterInput{Name: aws.String("/aws/service/debian/release/12/latest/amd64")})
	if err != nil {
		tb.Fatal(err)
	}
	return *out.Parameter.Value
}

// validRunInput returns a valid request for one instance, with token as its client token and Name tag.
func (c *cloud) validRunInput(tb testing.TB, token string) *ec2.RunInstancesInput {
	tb.Helper()
	return &ec2.RunInstancesInput{
		ImageId: aws.String(c.debianImageID(tb)), InstanceType: "t3.micro", MinCount: aws.Int32(1), MaxCount: aws.Int32(1),
		ClientToken: aws.String(token), UserData: aws.String(base64.StdEncoding.EncodeToString([]byte("#cloud-config\n"))),
		SubnetId: aws.String(c.subnet(tb, "default", 0)),
		MetadataOptions: &types.InstanceMetadataOptionsRequest{
			HttpTokens: "required", HttpEndpoint: "enabled", HttpPutResponseHopLimit: aws.Int32(1),
		},
		TagSpecifications: []types.TagSpecification{
			{ResourceType: "instance", Tags: tags("provisionr-cluster", "c1", "Name", token)},
			{ResourceType: "volume", Tags: tags("provisionr-cluster", "c1")},
			{ResourceType: "network-interface", Tags: tags("provisionr-cluster", "c1")},
		},
	}
}

func tags(pairs ...string) []types.Tag {
	var out []types.Tag
	for i := 0; i < len(pairs); i += 2 {
		out = append(out, types.Tag{Key: aws.String(pairs[i]), Value: aws.String(pairs[i+1])})
	}
	return out
}

func filters(pairs ...string) []types.Filter {
	var out []types.Filter
	for i := 0; i < len(pairs); i += 2 {
		out = append(out, types.Filter{Name: aws.String(pairs[i]), Values: []string{pairs[i+1]}})
	}
	return out
}

// subnet returns the ID of the nth subnet, in order of zone, of the named VPC. The name "default" selects the default VPC.
func (c *cloud) subnet(tb testing.TB, vpc string, n int) string {
	tb.Helper()
	out, err := c.ec2.DescribeSubnets(tb.Context(), &ec2.DescribeSubnetsInput{Filters: filters("vpc-id", c.vpc(tb, vpc))})
	if err != nil {
		tb.Fatal(err)
	}
	slices.SortFunc(out.Subnets, func(a, b types.Subnet) int {
		if *a.AvailabilityZone < *b.AvailabilityZone {
			return -1
		}
		return 1
	})
	return *out.Subnets[n].SubnetId
}

func (c *cloud) vpc(tb testing.TB, name string) string {
	tb.Helper()
	f := filters("tag:Name", name)
	if name == "default" {
		f = filters("is-default", "true")
	}
	out, err := c.ec2.DescribeVpcs(tb.Context(), &ec2.DescribeVpcsInput{Filters: f})
	if err != nil || len(out.Vpcs) != 1 {
		tb.Fatalf("VPC %s: got %v, %v; want one VPC", name, out, err)
	}
	return *out.Vpcs[0].VpcId
}

func (c *cloud) runInstance(tb testing.TB, in *ec2.RunInstancesInput) types.Instance {
	tb.Helper()
	out, err := c.ec2.RunInstances(tb.Context(), in)
	if err != nil {
		tb.Fatal(err)
	}
	return out.Instances[0]
}

func (c *cloud) createGroup(tb testing.TB, name, vpc string) string {
	tb.Helper()
	out, err := c.ec2.CreateSecurityGroup(tb.Context(), &ec2.CreateSecurityGroupInput{
		GroupName: aws.String(name), Description: aws.String("test"), VpcId: aws.String(vpc),
		TagSpecifications: []types.TagSpecification{{ResourceType: "security-group", Tags: tags("provisionr-cluster", "c1")}},
	})
	if err != nil {
		tb.Fatal(err)
	}
	return *out.GroupId
}

// listInstanceIDs pages through DescribeInstances with the given page size, and returns the IDs and the number of pages.
func (c *cloud) listInstanceIDs(tb testing.TB, size int32, f ...types.Filter) ([]string, int) {
	tb.Helper()
	pages := 0
	var ids []string
	in := &ec2.DescribeInstancesInput{MaxResults: aws.Int32(size), Filters: f}
	for {
		out, err := c.ec2.DescribeInstances(tb.Context(), in)
		if err != nil {
			tb.Fatal(err)
		}
		pages++
		for _, r := range out.Reservations {
			for _, i := range r.Instances {
				ids = append(ids, *i.InstanceId)
			}
		}
		if in.NextToken = out.NextToken; in.NextToken == nil {
			return ids, pages
		}
	}
}
