# The default image is not published, and is never pulled. Build it with `cargo xtask dist`, and
# load target/dist/milena-0.7.0-image-amd64.tar on every machine with one of these commands:
#
#   kind load image-archive FILE
#   minikube image load FILE
#   ctr --namespace k8s.io images import FILE
#
# Or push it to your own registry, and set image.repository.
apiVersion: v2
name: milena
description: Milena, an event-streaming broker that speaks the Apache Kafka protocol
type: application
version: 0.7.0
appVersion: 0.7.0
keywords: [kafka, streaming]
