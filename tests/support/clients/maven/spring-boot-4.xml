<?xml version="1.0" encoding="UTF-8"?>
<!-- One release of Spring Boot 4 or later, which configures Kafka in a module of its own, with the Kafka client that it chooses.
     The property "release" is set on the command line. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>tidings.tests</groupId>
  <artifactId>spring-boot</artifactId>
  <version>1</version>
  <dependencyManagement>
    <dependencies>
      <dependency>
        <groupId>org.springframework.boot</groupId>
        <artifactId>spring-boot-dependencies</artifactId>
        <version>${release}</version>
        <type>pom</type>
        <scope>import</scope>
      </dependency>
    </dependencies>
  </dependencyManagement>
  <dependencies>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-kafka</artifactId>
    </dependency>
  </dependencies>
</project>
