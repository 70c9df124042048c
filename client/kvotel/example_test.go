package kvotel_test

import (
	"context"
	"log"

	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvotel"
)

func Example() {
	ctx := context.Background()
	provider := sdk.NewTracerProvider() // with sdk.WithBatcher and your exporter
	defer provider.Shutdown(ctx)

	c, err := client.Open(ctx, "127.0.0.1:7411", client.WithHooks(kvotel.Hooks(kvotel.WithTracerProvider(provider))))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	// The span "put default" becomes a child of "checkout".
	ctx, span := provider.Tracer("shop").Start(ctx, "checkout")
	defer span.End()
	if _, err := c.Put(ctx, []byte("orders/7"), []byte("paid")); err != nil {
		log.Print(err)
	}
}
