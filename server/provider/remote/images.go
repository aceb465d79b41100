package remote

import (
	"context"

	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// NoImages returns the error for a provider that does not implement provider.Imager.
func NoImages(name string) error {
	return provider.Errorf(provider.Invalid, "provider %s cannot bake images: set bake to false", name)
}

// Capture makes an image at a provider that runs here.
func (s *Server) Capture(ctx context.Context, r *memberv1.CaptureRequest) (*provisionrv1.BakedImage, error) {
	imager, ok := s.provider(r.GetProvider()).(provider.Imager)
	if !ok {
		return nil, NoImages(r.GetProvider())
	}
	image, err := imager.Capture(ctx, provider.Capture{
		MachineID: r.GetMachineId(), ProviderID: r.GetProviderId(), Key: r.GetKey(), Labels: r.GetLabels(),
	})
	return image, toRPCError(err)
}

// Images lists the images of a provider that runs here.
func (s *Server) Images(ctx context.Context, r *memberv1.ImagesRequest) (*memberv1.ImagesResponse, error) {
	images, err := provider.Images(ctx, s.provider(r.GetProvider()))
	return &memberv1.ImagesResponse{Images: images}, toRPCError(err)
}

// DeleteImage deletes an image of a provider that runs here.
func (s *Server) DeleteImage(ctx context.Context, r *memberv1.DeleteImageRequest) (*memberv1.DeleteImageResponse, error) {
	imager, ok := s.provider(r.GetProvider()).(provider.Imager)
	if !ok {
		return nil, NoImages(r.GetProvider())
	}
	return &memberv1.DeleteImageResponse{}, toRPCError(imager.DeleteImage(ctx, r.GetId()))
}

// Capture implements provider.Imager.
func (c *client) Capture(ctx context.Context, r provider.Capture) (*provisionrv1.BakedImage, error) {
	return c.service().Capture(ctx, &memberv1.CaptureRequest{
		Provider: c.name, MachineId: r.MachineID, ProviderId: r.ProviderID, Key: r.Key, Labels: r.Labels,
	})
}

// Images implements provider.Imager. The list is empty if the remote provider cannot bake images.
func (c *client) Images(ctx context.Context) ([]*provisionrv1.BakedImage, error) {
	r, err := c.service().Images(ctx, &memberv1.ImagesRequest{Provider: c.name})
	return r.GetImages(), err
}

// DeleteImage implements provider.Imager.
func (c *client) DeleteImage(ctx context.Context, id string) error {
	_, err := c.service().DeleteImage(ctx, &memberv1.DeleteImageRequest{Provider: c.name, Id: id})
	return err
}
