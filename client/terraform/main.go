// Command terraform-provider-provisionr manages pools, networks, DNS and workflows from OpenTofu and Terraform.
//
// The resources' schemas come from the proto descriptors, so a new manifest field needs no code here. This is a module of its
// own, to keep the plugin framework out of the server's dependencies.
package main

import (
	"context"
	"log"

	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/providerserver"
)

func main() {
	options := providerserver.ServeOpts{Address: "provisionr.internal/provisionr/provisionr"}
	if err := providerserver.Serve(context.Background(), func() provider.Provider { return plugin{} }, options); err != nil {
		log.Fatal(err)
	}
}
