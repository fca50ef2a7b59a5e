create table entries (order_id int primary key, total int not null);
create table balance (id int primary key, total int not null);
insert into balance values (1, 0);
