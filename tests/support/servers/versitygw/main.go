// Command versitygw serves a folder with the Versity S3 Gateway.
//
// The gateway's own command also links its other back ends and its test suite, which are slow to
// build. The limits here are that command's defaults.
package main

import (
	"context"
	"flag"
	"log"

	"github.com/versity/versitygw/backend/meta"
	"github.com/versity/versitygw/backend/posix"
	"github.com/versity/versitygw/embedgw"
)

func main() {
	config := embedgw.Config{
		MaxConnections:    250_000,
		MaxRequests:       100_000,
		MultipartMaxParts: 10_000,
		KeepAlive:         true,
		Quiet:             true,
	}
	options := posix.PosixOpts{Concurrency: 5000, IOBufferSize: 1 << 20, CopyObjectThreshold: 5 << 30}
	options.SetNewDirPerm(0o755)
	options.SetNewFilePerm(0o644)

	address := flag.String("address", "127.0.0.1:7070", "the address to listen on")
	flag.StringVar(&config.RootUserAccess, "access", "", "the access key id")
	flag.StringVar(&config.RootUserSecret, "secret", "", "the secret access key")
	flag.StringVar(&config.CertFile, "cert", "", "the file of the TLS certificate")
	flag.StringVar(&config.KeyFile, "key", "", "the file of the TLS key")
	flag.StringVar(&config.AccessLog, "access-log", "", "the file to log requests to")
	flag.StringVar(&options.SideCarDir, "sidecar", "", "the folder for the metadata of objects")
	flag.Parse()
	config.Ports = []string{*address}

	metadata, err := meta.NewSideCar(options.SideCarDir)
	if err != nil {
		log.Fatal(err)
	}
	folder, err := posix.New(flag.Arg(0), metadata, options)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(embedgw.RunVersityGW(context.Background(), folder, &config))
}
