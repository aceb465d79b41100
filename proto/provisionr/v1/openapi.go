package provisionrv1

import _ "embed" // for openAPI

//go:embed openapi.swagger.json
var openAPI []byte

// OpenAPI returns the generated description of the REST API (OpenAPI 2.0, JSON). The caller must not modify the slice.
func OpenAPI() []byte { return openAPI }
