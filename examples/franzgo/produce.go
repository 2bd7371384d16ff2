package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

const orderSchema = `{"type": "object", "properties": {"item": {"type": "string"}}, "required": ["item"]}`

type order struct {
	Item string `json:"item"`
}

func produce(ctx context.Context, options []kgo.Opt, registry *sr.Client, customer string, o order) error {
	schema, err := registry.CreateSchema(ctx, "orders-value", sr.Schema{Type: sr.TypeJSON, Schema: orderSchema})
	if err != nil {
		return fmt.Errorf("registering the schema: %w", err)
	}

	var serde sr.Serde
	serde.Register(schema.ID, order{}, sr.EncodeFn(json.Marshal))
	value, err := serde.Encode(o)
	if err != nil {
		return err
	}

	client, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()

	record := &kgo.Record{Topic: "orders", Key: []byte(customer), Value: value}
	if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
		return fmt.Errorf("producing the order: %w", err)
	}
	fmt.Println("stored the order of", customer)
	return nil
}
