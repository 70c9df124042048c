package apipb

import _ "embed" // for openapi.json

// OpenAPI is the OpenAPI description of the HTTP form of this package's services.
//
//go:embed openapi.json
var OpenAPI string
