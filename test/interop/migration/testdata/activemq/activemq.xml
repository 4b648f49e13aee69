<beans xmlns="http://www.springframework.org/schema/beans"
  xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
  xsi:schemaLocation="http://www.springframework.org/schema/beans http://www.springframework.org/schema/beans/spring-beans-2.0.xsd
  http://activemq.apache.org/schema/core http://activemq.apache.org/schema/core/activemq-core.xsd">
  <bean class="org.springframework.beans.factory.config.PropertyPlaceholderConfigurer"/>
  <broker xmlns="http://activemq.apache.org/schema/core" brokerName="localhost" useJmx="false"
    dataDirectory="${activemq.base}/data">
    <destinationPolicy><policyMap><policyEntries>
      <policyEntry queue="orders.>" prioritizedMessages="true"/>
      <policyEntry queue="payments">
        <deadLetterStrategy><individualDeadLetterStrategy queuePrefix="" queueSuffix=".dead"/></deadLetterStrategy>
      </policyEntry>
    </policyEntries></policyMap></destinationPolicy>
    <destinations>
      <queue physicalName="orders"/>
      <queue physicalName="orders.eu"/>
      <queue physicalName="orders.eu.new"/>
      <queue physicalName="orders.us"/>
      <queue physicalName="ordersarchive"/>
      <queue physicalName="orders/legacy"/>
      <queue physicalName="invoices"/>
      <queue physicalName="invoices.eu"/>
      <queue physicalName="invoices.eu.late"/>
      <queue physicalName="payments"/>
      <queue physicalName="refunds"/>
      <queue physicalName="audit"/>
      <queue physicalName="audit.eu"/>
      <queue physicalName="tickets"/>
      <queue physicalName="tickets.eu.open"/>
      <queue physicalName="tickets.us.open"/>
      <queue physicalName="tickets.us.closed"/>
      <queue physicalName="public"/>
      <queue physicalName="secret"/>
      <queue physicalName="reports/daily"/>
      <queue physicalName="ActiveMQ.DLQ"/>
      <queue physicalName="payments.dead"/>
      <queue physicalName="dlq.secret"/>
      <queue physicalName="Consumer.billing.VirtualTopic.sales"/>
      <topic physicalName="prices"/>
      <topic physicalName="prices.eu"/>
      <topic physicalName="prices.eu.tea"/>
      <topic physicalName="news"/>
      <topic physicalName="alerts.eu"/>
      <topic physicalName="VirtualTopic.sales"/>
    </destinations>
    <plugins>
      <statisticsBrokerPlugin/>
      <jaasAuthenticationPlugin configuration="shop"/>
      <authorizationPlugin><map><authorizationMap>
        <authorizationEntries>
          <authorizationEntry topic="ActiveMQ.Advisory.>" read="*" write="*" admin="*"/>
          <authorizationEntry queue="orders.>" read="billing" write="sales"/>
          <authorizationEntry queue="orders.eu" read="sales, support"/>
          <authorizationEntry queue="invoices.*" read="billing" write="billing"/>
          <authorizationEntry queue="payments, refunds" write="billing"/>
          <authorizationEntry queue="payments.>" read="billing"/>
          <authorizationEntry queue="tickets.*.open" read="support" write="*"/>
          <authorizationEntry queue="audit.>.x" read="support"/>
          <authorizationEntry queue="reports/daily" read="support"/>
          <authorizationEntry queue="*.secret" read="support"/>
          <authorizationEntry queue="public" read="*"/>
          <authorizationEntry queue="ActiveMQ.>" read="support"/>
          <authorizationEntry queue="Consumer.billing.>" read="billing"/>
          <authorizationEntry topic="prices.>" read="sales" write="billing"/>
          <authorizationEntry topic="prices.*" read="billing"/>
          <authorizationEntry topic="news" read="*"/>
          <authorizationEntry topic="*.eu" read="support"/>
          <authorizationEntry topic="VirtualTopic.>" write="sales"/>
        </authorizationEntries>
        <defaultEntry><authorizationEntry read="admins" write="admins" admin="*"/></defaultEntry>
      </authorizationMap></map></authorizationPlugin>
    </plugins>
    <transportConnectors>
      <transportConnector name="stomp" uri="stomp://${stomp.address}"/>
    </transportConnectors>
  </broker>
</beans>
