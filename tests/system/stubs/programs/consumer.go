package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	pb "example/ottla/v1"
)

func main() {
	conn, _ := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second}))
	for client := pb.NewLogServiceClient(conn); ; time.Sleep(time.Second) {
		ctx, cancel := context.WithCancel(context.Background())
		stream, err := client.Subscribe(ctx, &pb.SubscribeRequest{Topic: "orders", Group: os.Args[2], From: &pb.SubscribeRequest_Earliest{Earliest: true}, StatusIntervalMs: 10_000})
		for response := new(pb.SubscribeResponse); err == nil; {
			if response, err = stream.Recv(); err == nil && response.Status == nil {
				fmt.Println(response.Records)
				_, err = client.Ack(ctx, &pb.AckRequest{AckTokens: []string{response.AckToken}})
			}
		}
		log.Print(err)
		cancel()
	}
}
