// Runs its arguments against Testcontainers' Kafka.
package main

import (
	"context"
	"log"
	"os"
	"os/exec"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	container, err := kafka.Run(ctx, "ottla-kafka:8.0.0", kafka.WithClusterID("test-cluster"))
	must(err)
	brokers, err := container.Brokers(ctx)
	must(err)
	client := exec.Command(os.Args[1], os.Args[2:]...)
	client.Env = append(os.Environ(), "BOOTSTRAP="+brokers[0])
	client.Stdout, client.Stderr = os.Stdout, os.Stderr
	must(client.Run())
	must(container.Terminate(ctx))
}
