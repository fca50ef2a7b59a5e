<?xml version="1.0" encoding="UTF-8"?>
<!-- Spring for Apache Kafka, whose dead letters the tests send back. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>tidings.tests</groupId>
  <artifactId>spring-letters</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.springframework.kafka</groupId>
      <artifactId>spring-kafka</artifactId>
      <version>4.2.1</version>
    </dependency>
  </dependencies>
</project>
