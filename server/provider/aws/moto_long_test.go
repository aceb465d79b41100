//go:build machine

package aws

//test:run long

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/ec2"
	ec2types "github.com/aws/aws-sdk-go-v2/service/ec2/types"
	elb "github.com/aws/aws-sdk-go-v2/service/elasticloadbalancingv2"
	"github.com/aws/aws-sdk-go-v2/service/elasticloadbalancingv2/types"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	"github.com/provisionr/provisionr/e2e/support/porttest"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// moto is a running server of moto, an independent open-source AWS emulator, with SDK clients for it.
type moto struct {
	*connected
	newProvider func(t *testing.T, cluster string) provider.Provider
}

func startMoto(t *testing.T) moto {
	install := exec.CommandContext(t.Context(), "../../../tools/python-tools", "moto")
	install.Stderr = os.Stderr
	dir, err := install.Output()
	if err != nil {
		t.Fatal(err)
	}
	credentials := newFakeEC2(t, ec2test.Config{})
	port := fmt.Sprint(porttest.Reserve(t))
	server := exec.CommandContext(t.Context(), strings.TrimSpace(string(dir))+"/moto_server", "--host", "127.0.0.1", "--port", port)
	server.Env = []string{"AWS_EC2_METADATA_DISABLED=true", "HOME=" + t.TempDir()}
	server.Stderr = t.Output()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() }) // The context has killed it.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err = provider.Await(ctx, 100*time.Millisecond, time.Second, func() (bool, error) {
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil && conn.Close() == nil, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	m := moto{newProvider: func(t *testing.T, cluster string) provider.Provider {
		return credentials.provider(t, cluster, func(c *Config) { c.Spec.Ec2 = &provisionrv1.Endpoint{Url: "http://127.0.0.1:" + port} })
	}}
	if m.connected, err = m.newProvider(t, "none").(*Provider).api(t.Context()); err != nil {
		t.Fatal(err)
	}
	return m
}

// addGroup creates a target group with the port 80, and returns its ARN.
func (m moto) addGroup(t *testing.T, name string, kind types.TargetTypeEnum) string {
	networks, err := m.ec2.DescribeVpcs(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	out, err := m.elb.CreateTargetGroup(t.Context(), &elb.CreateTargetGroupInput{
		Name: &name, TargetType: kind, Protocol: types.ProtocolEnumHttp, Port: new(int32(80)), VpcId: networks.Vpcs[0].VpcId,
	})
	if err != nil {
		t.Fatal(err)
	}
	return *out.TargetGroups[0].TargetGroupArn
}

// countServing returns the number of a group's targets that are registered on the port and not draining.
func (m moto) countServing(t *testing.T, arn string, port int32) (n int) {
	out, err := m.elb.DescribeTargetHealth(t.Context(), &elb.DescribeTargetHealthInput{TargetGroupArn: &arn})
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range out.TargetHealthDescriptions {
		if *d.Target.Port == port && d.TargetHealth.State != types.TargetHealthStateEnumDraining {
			n++
		}
	}
	return n
}

// TestMoto runs the load balancer conformance suite against moto's implementation of ELB.
func TestMoto(t *testing.T) {
	m := startMoto(t)
	linux := []ec2types.Filter{filter("name", "al2023-ami-2*x86_64")}
	images, err := m.ec2.DescribeImages(t.Context(), &ec2.DescribeImagesInput{Filters: linux})
	if err != nil || len(images.Images) == 0 {
		t.Fatalf("moto has no image: %v", err)
	}
	config := providertest.Config{
		New: m.newProvider, Network: &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{}},
		Wish: &provisionrv1.Wish{
			Image: &provisionrv1.Image{Id: *images.Images[0].ImageId}, Hardware: &provisionrv1.Hardware{Types: []string{"m5.large"}},
		},
	}
	m.addGroup(t, "addresses", types.TargetTypeEnumIp)
	t.Run("by name", func(t *testing.T) {
		arn := m.addGroup(t, "web", types.TargetTypeEnumInstance)
		providertest.RunBalancer(t, config, providertest.Balancer{
			Group: &provisionrv1.LoadBalancer{Name: "web"}, Serving: func() int { return m.countServing(t, arn, 80) },
			Unusable: map[string]*provisionrv1.LoadBalancer{"type instance": {Name: "addresses"}},
		})
	})
	t.Run("by ARN, with a port", func(t *testing.T) {
		arn := m.addGroup(t, "api", types.TargetTypeEnumInstance)
		providertest.RunBalancer(t, config, providertest.Balancer{
			Group: &provisionrv1.LoadBalancer{Name: arn, Port: 8080}, Serving: func() int { return m.countServing(t, arn, 8080) },
		})
	})
}
