//! Tests with the lists of offices that do not write English. The people are invented.

use encoding_rs::{Encoding, WINDOWS_1258};
use unicode_normalization::UnicodeNormalization as _;

use super::{CsvOptions, RowReader, tests::read};

/// Describes each row by its name, birthday, organization, title and lists; `!` is a problem.
fn people(file: impl AsRef<[u8]>, map: &str) -> String {
    let mut people = Vec::new();
    for row in read(file, map).expect("the file has names") {
        let card = row.expect("the row is valid");
        let draft = card.draft;
        let scalars = [
            draft.birthday,
            draft.organization,
            draft.title,
            draft.address,
        ];
        let mut values = vec![draft.name];
        values.extend(scalars.into_iter().flatten());
        for element in [draft.phones, draft.emails, draft.addresses].concat() {
            let parts = element
                .content
                .split('\u{1f}')
                .filter(|part| !part.is_empty());
            let label = element.label.map_or_default(|label| label + "=");
            values.push(label + &parts.collect::<Vec<_>>().join("/"));
        }
        people.push(values.join(", ") + &"!".repeat(card.rejected.len()));
    }
    people.join(" | ")
}

/// Each case is a file, and then `=> ` with its people.
fn check(cases: &str) {
    for case in cases.split("\n\n") {
        let (file, expected) = case.split_once("=> ").expect("the case has a result");
        assert_eq!(people(file, ""), expected, "{file}");
    }
}

#[test]
fn a_home_and_a_work_address_stay_apart_in_every_language() {
    for header in [
        "Anzeigename,Mobil-Tel.-Nr.,Privat: Adresse,Privat: Ort,Straße geschäftlich,Ort (Büro)",
        "Nom,Portable,Adresse privée,Ville,Adresse professionnelle,Ville",
        "Nombre,Teléfono móvil,Dirección personal,Ciudad,Calle del trabajo,Ciudad (Trabajo)",
        "Nome,Celular,Endereço residencial,Cidade,Endereço comercial,Cidade de trabalho",
        "Nome,Cellulare,Indirizzo di casa,Città di residenza,Via (uff.),Città (uff.)",
        "Naam,Mobiel nummer,\"Huisadres, straat\",Woonplaats,Werkadres,Werklocatie",
        "Imię i nazwisko,Tel. kom.,Adres domowy,Miasto (dom),Ulica (biuro),Miasto (praca)",
        "Ф.И.О.,Моб. телефон,Домашний адрес,Город,Адрес (раб.),Город (раб.)",
        "ADI SOYADI,Cep telefonu,Ev adresi,Ev şehri,İŞ ADRESİ,İş şehri",
        "Họ và tên,Số di động,Địa chỉ nhà,Thành phố,Địa chỉ công ty,Thành phố nơi làm việc",
        "HO TEN,DTDD,Dia chi nha rieng,Thanh pho,Dia chi co quan,Thanh pho",
        "Nama,No. HP,Alamat Rumah,Kota,Alamat Kantor,Kota Kantor",
        "姓名,手机号,家庭住址,城市,单位地址,城市",
        "氏名,携帯電話番号,自宅住所,市区町村 (自宅),勤務先の住所,市区町村 (勤務先)",
        "이름,휴대폰 번호,자택 주소1,구/군,직장 주소1,구/군",
        "Name,Mobile,Home Address,City,Company Address,City",
    ] {
        for header in [header.to_owned(), header.nfd().collect()] {
            let found = people(format!("{header}\nAl,1,a,b,c,d"), "");
            assert_eq!(found, "Al, cell=1, home=a/b, work=c/d", "{header}");
        }
    }
}

#[test]
fn mapped_addresses_stay_apart() {
    for (map, expected) in [
        ("P=street;Q=locality;R=street;S=locality", "Al, a/b, c/d"),
        ("P=address;R=address", "Al, a, c"),
        (
            "P=address:home;R=address:work;S=locality",
            "Al, home=a, work=c/d",
        ),
    ] {
        assert_eq!(people("Name,P,Q,R,S\nAl,a,b,c,d", map), expected);
    }
}

#[test]
fn the_other_columns_and_the_values_decide_an_ambiguous_word() {
    check(
        "\
Nr.;Titel;Name;Vorname;Straße;Nr.;PLZ;Ort
1;Dipl.-Ing.;Roth;Ute;Am Kai;4a;01067;Dresden
2;Einkäufer;Kern;Jan;;;;
=> Dipl.-Ing. Ute Roth, Am Kai 4a/Dresden/01067 | Jan Kern, Einkäufer

Name, Vorname;Telefon
Roth, Ute;030 1234567
=> Roth, Ute, 030 1234567

Vorname,Nachname,Organisation,Geburtsjahr,Geburtsmonat,Geburtstag
Ute,Roth,Firma,1975,3,4
=> Ute Roth, 1975-03-04, Firma

N°;Nom;Prénom;Poste;Né(e) le
1;Roux;Léa;204;04/03/1975
=> Léa Roux, 1975-03-04, extension=204

Apellidos;Nombre;Estado
Martín Gil;Juan Martín;Activo
=> Juan Martín Martín Gil

STT,Họ đệm,Tên,Năm sinh
1,Phan Văn,Vân,04/03/1975
=> Phan Văn Vân, 1975-03-04

Ad,Soyad
Ali,Kaya
=> Ali Kaya

Danh bạ
STT,Họ,Tên
1,Phan,An
=> Phan An

Ten,Ho,SDT
An,Nguyen Van,0912345678
=> Nguyen Van An, 0912345678

氏名,郵便番号,自宅住所,郵便番号,勤務先住所
林,1,a,2,b
=> 林, home=a/1, work=b/2

Name;Adresse 1;Adresse 2
Ute;Am Kai 4, Kiel;Werftweg 1, Kiel
=> Ute, Am Kai 4, Kiel, Werftweg 1, Kiel

Họ tên,Ghi chú
Hồ Phú,Email
Adi,Email
A.D.,Email
Nam Á,x
=> Hồ Phú | Adi | A.D. | Nam Á

名,姓,会社名
花子,佐々木,港商事
=> 佐々木花子, 港商事",
    );
}

#[test]
fn titles_are_skipped_and_damaged_numbers_are_repaired_or_reported() {
    check(
        "\
CÔNG TY SAO BIỂN,,
DANH SÁCH NHÂN VIÊN,,
STT,Tên,Số ĐT
1,Lê An,912345678
2,Lê An,8.49123E+10
=> Lê An, 0912345678 | Lê An!

Nombre;Teléfono
Eva Gil;912345678
=> Eva Gil, 912345678",
    );
}

#[test]
fn a_cell_is_split_only_into_complete_numbers_or_addresses() {
    check(
        "\
Tên,Số ĐT,Email
An,0912 345 678 / 0987 654 321,a@example.org; b@example.org
Ba,0912345678 - 0987654321,
=> An, 0912 345 678, 0987 654 321, a@example.org, b@example.org | Ba, 0912345678, 0987654321

Vorname;Telefon
Ute;030/1234567 / 030/7654321
Jan;+49 (0)33056 / 12345678
Eva;030 1234567 - 12
Kai;030 1234567,123456789
=> Ute, 030/1234567, 030/7654321 | Jan, +49 (0)33056 / 12345678 | Eva, 030 1234567 - 12 \
| Kai, 030 1234567,123456789

Name,Phone
Ute,0049 6221 / 123456-100
Tom,+1 646 558 8656;123456789
Eva,912345678 / 612345678
=> Ute, 0049 6221 / 123456-100 | Tom, +1 646 558 8656;123456789 | Eva, 912345678, 612345678",
    );
}

#[test]
fn unknown_columns_are_guessed_from_their_values() {
    check(
        "\
Tunnus;Osasto;Nimi;Puhelin;Sähköposti
1000001;Myynti;Aino Aho;040 1234567;a@example.org
1000002;Myynti;Eero Oja;040 1234568;
=> Aino Aho, 040 1234567, a@example.org | Eero Oja, 040 1234568

Ute;Roth;
Jan;Kern;030 1234567
=> Ute Roth | Jan Kern, 030 1234567

王伟,销售,13812345678
=> 王伟, 13812345678

1,Nguyễn,An,0912345678
=> Nguyễn An, 0912345678

Name,Manager e-mail,Emergency contact
Kim Lee,boss@example.org,+12025550120
=> Kim Lee, Emergency contact=+12025550120, Manager e-mail=boss@example.org

Name;Telefon;Notfall;Kundennummer
Ute;030 1234567;030 7654321;01234567
=> Ute, 030 1234567, Notfall=030 7654321",
    );
}

#[test]
fn a_list_in_an_old_charset_is_read_only_if_that_is_named() {
    let people = |file: &[u8], charset| {
        let refusal = read(file, "").expect_err("it is not UTF-8").to_string();
        assert!(refusal.contains("--charset"), "{refusal}");
        let options = CsvOptions {
            charset: Some(charset),
            ..CsvOptions::default()
        };
        let rows = RowReader::open(|| Ok(file), &options).expect("the bytes fit");
        let row = rows
            .expect("there is a header")
            .next_card()
            .expect("the bytes fit");
        let draft = row.expect("there is a row").expect("it is valid").draft;
        format!("{}, {}", draft.name, draft.phones[0].content)
    };
    for (charset, header, name) in [
        ("windows-1250", "Imię;Tel", "Michał"),
        ("windows-1254", "Adı;Telefon", "Ayşe"),
        ("windows-1251", "ФИО;Тел", "Ян"),
        ("gbk", "姓名;电话", "王伟"),
        ("big5", "姓名;電話", "王偉"),
        ("shift_jis", "氏名;電話", "林"),
        ("euc-kr", "이름;전화", "김민"),
    ] {
        let charset = Encoding::for_label(charset.as_bytes()).expect("the charset is known");
        let file = format!("{header}\n{name};1\n");
        assert_eq!(
            people(&charset.encode(&file).0, charset),
            format!("{name}, 1")
        );
    }
    assert_eq!(
        people(b"Ho\xf2 t\xean;S\xd0T\nNguy\xea\xden;1", WINDOWS_1258),
        "Nguyễn, 1"
    );
}

#[test]
fn a_file_without_names_is_refused_unless_every_column_is_mapped() {
    for file in [
        "Text;Betrag\nMiete Mai;1200000",
        "Ware;Preis\nRote Farbe;12,50",
        "Telefon;E-Mail\n030 1234567;a@example.org",
        "Name;Telefon\n;030 1234567",
        "030 1234567\n030 1234568",
    ] {
        let error = read(file, "").expect_err("the file has no names");
        assert!(error.to_string().contains("#1=name"), "{error}");
    }
    assert_eq!(people("Tel\n5550100", "Tel=phone"), "5550100, 5550100");
}
