package main

import (
	"bufio"
	"context"
	_ "embed"
	"log"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	pb "example/ottla/v1"
)

//go:embed service-config.json
var config string

func main() {
	conn, _ := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultServiceConfig(config), grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}))
	client, ctx := pb.NewLogServiceClient(conn), context.Background()
	created, err := client.CreateProducer(ctx, &pb.CreateProducerRequest{})
	for lines, sequence := bufio.NewScanner(os.Stdin), uint64(1); err == nil && lines.Scan(); sequence++ {
		key, value, _ := strings.Cut(lines.Text(), " ")
		records := []*pb.PlainRecord{{Key: key, Value: value}}
		_, err = client.Publish(ctx, &pb.PublishRequest{Topic: "orders", Records: records, Producer: created.Producer, Sequence: sequence})
	}
	if err != nil {
		log.Fatal(err)
	}
}
